package monitor

var gaugeTable = [gauges]description{
	streamMessages:      {"holdfast_stream_messages", "Messages stored in a stream."},
	streamBytes:         {"holdfast_stream_bytes", "Size of the messages stored in a stream, counted once."},
	streamAge:           {"holdfast_stream_oldest_message_age_seconds", "Time since the oldest message of a stream was stored; 0 if it is empty."},
	streamLastSequence:  {"holdfast_stream_last_sequence", "Last sequence of a stream. It rises by one with every stored message."},
	streamDeadLetters:   {"holdfast_stream_dead_letters", "Messages in the dead-letter stream of a job queue."},
	sourceLag:           {"holdfast_source_lag_messages", "Messages of an origin that a mirror or source has not stored yet, as of the last contact."},
	sourceErrors:        {"holdfast_source_errors", "Mirrors or sources of a stream that cannot copy from an origin; stream info has the error."},
	consumerPending:     {"holdfast_consumer_pending", "Messages that wait to be delivered or redelivered to a consumer, delayed ones excluded."},
	consumerRunning:     {"holdfast_consumer_running", "Messages that workers hold: delivered, not acknowledged and within their ack wait."},
	consumerRedelivered: {"holdfast_consumer_redelivered", "Unacknowledged messages that were delivered more than once."},
	consumerWaiting:     {"holdfast_consumer_waiting_pulls", "Pull requests that wait for messages."},
	consumerDelayed:     {"holdfast_consumer_delayed", "Jobs that wait for their delay or retry time."},
	consumerDead:        {"holdfast_consumer_dead", "Jobs that have failed permanently and are still in the queue."},
	consumerReadyAge:    {"holdfast_consumer_oldest_ready_age_seconds", "How long the oldest ready job has waited for a worker; 0 if none is ready."},
	consumerRunnable:    {"holdfast_consumer_runnable", "Jobs that run, or that keys, limits, holds and pauses would let free workers start within a second."},
	consumerHolds:       {"holdfast_consumer_holds", "Held tenants, plus 1 if the whole consumer is held; absent without a hold."},
	jobsByState:         {"holdfast_jobs", "Jobs of a consumer by state, for the job queues led here."},
	limitRunning:        {"holdfast_limit_running", "Running jobs of the tasks of a limit, for all of its values."},
	limitWaiting:        {"holdfast_limit_waiting", "Jobs that wait until a limit lets their value start another job."},
	seriesOmitted:       {"holdfast_metrics_omitted_series", "Stream and consumer series left out of this scrape because of --metrics-limit."},
	groupsOmitted:       {"holdfast_metrics_omitted_groups", "Groups led here whose streams are missing from this scrape because they did not report in time."},
	statsOmitted:        {"holdfast_metrics_omitted_task_series", "Series of task statistics and rejected publishes left out of this scrape because of --metrics-limit. They come last."},
}

var (
	rejectedPublishes = description{"holdfast_stream_rejected_publishes_total", "Publishes that a job queue has rejected under this leader, with or without a reply subject."}
	skippedFirings    = description{"holdfast_stream_skipped_firings_total", "Firings of a job queue's schedules that ran no job under this leader."}
	lateFiring        = description{"holdfast_stream_late_firing_age_seconds", "Time since the oldest late firing of a job queue's schedules was due, or 0."}
	putOff            = description{"holdfast_stream_put_off_total", "Times that a workflow was put off under this leader: a worker could not read it (unreadable), or for over 30 s no free worker had its version (version)."}
	unreadMessages    = description{"holdfast_stream_unread_messages_total", "Messages that jobs had not received when they were done, under this leader."}
	taskEvents        = description{"holdfast_task_events_total", "Jobs of a task that were enqueued, done, dead or cancelled under this leader, and their failed attempts."}
	taskWait          = description{"holdfast_task_wait_seconds", "Time from when a job was due until an attempt started."}
	taskRun           = description{"holdfast_task_run_seconds", "Time from the start of an attempt until its worker replied that it was done or had failed."}
)
