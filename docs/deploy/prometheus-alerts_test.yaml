# Tests of the alert rules: promtool test rules prometheus-alerts_test.yaml
# A value such as 5x60 is 5 for an hour, and 0+2x60 rises by 2 each minute.
rule_files: [prometheus-alerts.yaml]
evaluation_interval: 1m

tests:
  - name: crashed workers fire an alert that survives a leader change
    interval: 1m
    input_series:
      - {series: 'holdfast_consumer_pending{instance="n1",stream="Q",consumer="W"}', values: 99 100x5 stale}
      - {series: 'holdfast_consumer_running{instance="n1",stream="Q",consumer="W"}', values: 1 0x5 stale}
      - {series: 'holdfast_consumer_waiting_pulls{instance="n1",stream="Q",consumer="W"}', values: 0x6 stale}
      - {series: 'holdfast_consumer_pending{instance="n2",stream="Q",consumer="W"}', values: _x7 100x20}
      - {series: 'holdfast_consumer_running{instance="n2",stream="Q",consumer="W"}', values: _x7 0x20}
      - {series: 'holdfast_consumer_waiting_pulls{instance="n2",stream="Q",consumer="W"}', values: _x7 0x20}
    alert_rule_test:
      - {eval_time: 10m, alertname: HoldfastQueueHasNoWorkers, exp_alerts: []}
      - eval_time: 11m
        alertname: HoldfastQueueHasNoWorkers
        exp_alerts:
          - exp_labels: {severity: warning, stream: Q, consumer: W}
            exp_annotations: {summary: "100 messages wait for Q/W, and no worker is pulling."}

  - name: a ready job that keeps waiting fires an alert that survives a leader change, and ends when the job runs
    interval: 1m
    input_series:
      - {series: 'holdfast_consumer_oldest_ready_age_seconds{instance="n1",stream="Q",consumer="W"}', values: 0+60x8 stale}
      - {series: 'holdfast_consumer_oldest_ready_age_seconds{instance="n2",stream="Q",consumer="W"}', values: _x9 540+60x3 0x5}
    alert_rule_test:
      - {eval_time: 10m, alertname: HoldfastJobsWaiting, exp_alerts: []}
      - eval_time: 11m
        alertname: HoldfastJobsWaiting
        exp_alerts:
          - exp_labels: {severity: warning, stream: Q, consumer: W}
            exp_annotations: {summary: "A ready job of Q/W has waited 11m 0s. Check the workers and the queue's limits."}
      - {eval_time: 13m, alertname: HoldfastJobsWaiting, exp_alerts: []}

  - name: a failing task fires an alert that survives a leader change, unlike occasional failures and a rare task
    interval: 1m
    input_series:
      - {series: 'holdfast_task_events_total{instance="n1",stream="Q",task="send",event="failed"}', values: 0+10x8 stale}
      - {series: 'holdfast_task_events_total{instance="n1",stream="Q",task="send",event="done"}', values: 0+10x8 stale}
      - {series: 'holdfast_task_events_total{instance="n2",stream="Q",task="send",event="failed"}', values: _x9 0+10x20}
      - {series: 'holdfast_task_events_total{instance="n2",stream="Q",task="send",event="done"}', values: _x9 0+10x20}
      - {series: 'holdfast_task_events_total{instance="n1",stream="R",task="busy",event="failed"}', values: 0+10x30}
      - {series: 'holdfast_task_events_total{instance="n1",stream="R",task="busy",event="done"}', values: 0+100x30}
      - {series: 'holdfast_task_events_total{instance="n1",stream="R",task="rare",event="failed"}', values: 0+0.5x30}
      - {series: 'holdfast_task_events_total{instance="n1",stream="R",task="rare",event="done"}', values: 0x30}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastTaskFailing, exp_alerts: []}
      - eval_time: 13m
        alertname: HoldfastTaskFailing
        exp_alerts:
          - exp_labels: {severity: warning, stream: Q, task: send}
            exp_annotations: {summary: "50% of the attempts of send in Q fail. holdfast queue stats shows since when."}

  - name: a task that has become slow fires an alert, unlike one that always was
    interval: 1m
    input_series:
      - {series: 'holdfast_task_run_seconds_count{instance="n1",stream="Q",task="send"}', values: 0+10x180}
      - {series: 'holdfast_task_run_seconds_sum{instance="n1",stream="Q",task="send"}', values: 0+10x120 1250+50x59}
      - {series: 'holdfast_task_run_seconds_count{instance="n1",stream="Q",task="render"}', values: 0+10x180}
      - {series: 'holdfast_task_run_seconds_sum{instance="n1",stream="Q",task="render"}', values: 0+600x180}
    alert_rule_test:
      - {eval_time: 130m, alertname: HoldfastTaskSlow, exp_alerts: []}
      - eval_time: 150m
        alertname: HoldfastTaskSlow
        exp_alerts:
          - exp_labels: {severity: warning, stream: Q, task: send}
            exp_annotations: {summary: "Jobs of send in Q run for 5s on average, over three times as long as earlier."}

  - name: one rejected publish fires an alert for a while
    interval: 1m
    input_series:
      - {series: 'holdfast_stream_rejected_publishes_total{instance="n1",stream="Q"}', values: 0x5 1x30}
    alert_rule_test:
      - {eval_time: 5m, alertname: HoldfastPublishesRejected, exp_alerts: []}
      - eval_time: 6m
        alertname: HoldfastPublishesRejected
        exp_alerts:
          - exp_labels: {severity: warning, stream: Q}
            exp_annotations: {summary: "Q has rejected publishes, so their jobs were not stored. holdfast queue info shows the last cause."}
      - {eval_time: 25m, alertname: HoldfastPublishesRejected, exp_alerts: []}

  - name: a healthy cluster with an election, long jobs, a rate limit and an empty queue fires nothing
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast",instance="n1"}', values: 1x10 0 1x50}
      - {series: 'up{job="other",instance="x"}', values: 0x60}
      - {series: 'holdfast_ready{job="holdfast",instance="n1"}', values: 1x10 0 1x50}
      - {series: 'holdfast_raft_leader{job="holdfast",instance="n1",group="1"}', values: 1x10 0x50}
      - {series: 'holdfast_raft_leader{job="holdfast",instance="n2",group="1"}', values: 0x11 1x50}
      - {series: 'holdfast_raft_peer_lag_entries{group="1",replica="n3"}', values: 512x60}
      - {series: 'holdfast_group_damaged{instance="n1",group="1"}', values: 0x60}
      - {series: 'holdfast_groups_without_leader{instance="n1"}', values: 0x10 1x50}
      - {series: 'holdfast_groups_without_leader{instance="n2"}', values: 0x60}
      - {series: 'holdfast_group_missing_copies{instance="n1",group="1"}', values: 0x10 1x5 0x45}
      - {series: 'holdfast_group_move_age_seconds{instance="n1",group="1"}', values: 0+60x60}
      - {series: 'holdfast_group_move_waiting{instance="n1",group="1"}', values: 1x10 0x50}
      - {series: 'holdfast_placement_warnings{instance="n1"}', values: 1x10 0x50}
      - {series: 'holdfast_disk_free_bytes{instance="n1"}', values: 10000-1x60}
      - {series: 'holdfast_disk_min_free_bytes{instance="n1"}', values: 256x60}
      - {series: 'holdfast_disk_refusing{instance="n1"}', values: 0x60}
      - {series: 'holdfast_refused_total{instance="n1"}', values: 0x10 7x50}
      - {series: 'holdfast_log_fsync_duration_seconds_bucket{le="0.1"}', values: 0+100x60}
      - {series: 'holdfast_log_fsync_duration_seconds_bucket{le="+Inf"}', values: 0+100x60}
      - {series: 'holdfast_publish_duration_seconds_bucket{le="0.1"}', values: 0+100x60}
      - {series: 'holdfast_publish_duration_seconds_bucket{le="+Inf"}', values: 0+100x60}
      - {series: 'holdfast_metrics_omitted_series{instance="n1"}', values: 0x60}
      - {series: 'holdfast_stream_dead_letters{stream="LONG"}', values: 0x60}
      - {series: 'holdfast_consumer_pending{stream="LONG"}', values: 100x60}
      - {series: 'holdfast_consumer_running{stream="LONG"}', values: 4x60}
      - {series: 'holdfast_consumer_waiting_pulls{stream="LONG"}', values: 0x60}
      - {series: 'holdfast_consumer_pending{stream="LIMITED"}', values: 100x60}
      - {series: 'holdfast_consumer_running{stream="LIMITED"}', values: 0x60}
      - {series: 'holdfast_consumer_waiting_pulls{stream="LIMITED"}', values: 4x60}
      - {series: 'holdfast_consumer_oldest_ready_age_seconds{stream="LIMITED"}', values: 0+60x9 0x50}
      - {series: 'holdfast_consumer_pending{stream="EMPTY"}', values: 0x60}
      - {series: 'holdfast_consumer_running{stream="EMPTY"}', values: 0x60}
      - {series: 'holdfast_consumer_waiting_pulls{stream="EMPTY"}', values: 0x60}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h, exp_samples: []}

  - name: missing copies and stuck moves fire alerts that survive a leader change
    interval: 1m
    input_series:
      - {series: 'holdfast_group_missing_copies{instance="n1",group="4"}', values: 1x5 stale}
      - {series: 'holdfast_group_missing_copies{instance="n2",group="4"}', values: _x6 1x60}
      - {series: 'holdfast_group_move_waiting{instance="n1",group="4"}', values: 1x5 stale}
      - {series: 'holdfast_group_move_waiting{instance="n2",group="4"}', values: _x6 1x60}
      - {series: 'holdfast_group_move_age_seconds{instance="n1",group="7"}', values: 7260+60x60}
      - {series: 'holdfast_groups_without_leader{instance="n1"}', values: 1x60}
      - {series: 'holdfast_placement_warnings{instance="n1"}', values: 1x60}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="HoldfastCopiesMissing",group="4"}', value: 1}
          - {labels: '{alertname="HoldfastMoveStuck",group="4"}', value: 1}
          - {labels: '{alertname="HoldfastMoveStuck",group="7"}', value: 1}
          - {labels: '{alertname="HoldfastGroupUnavailable"}', value: 1}
          - {labels: '{alertname="HoldfastPlacementWarning"}', value: 1}

  - name: every other rule fires for each of its causes
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast",instance="n1"}', values: 0x60}
      - {series: 'holdfast_ready{job="holdfast",instance="n2"}', values: 0x60}
      - {series: 'holdfast_raft_leader{job="holdfast",instance="n2",group="1"}', values: 0x60}
      - {series: 'holdfast_raft_peer_lag_entries{group="2",replica="n1"}', values: 513x60}
      - {series: 'holdfast_clock_warnings{instance="n2"}', values: 1x60}
      - {series: 'holdfast_clock_warnings{instance="n3"}', values: 0x38 1x22}
      - {series: 'holdfast_group_damaged{instance="n2",group="1"}', values: 1x60}
      - {series: 'holdfast_job_indexes_inconsistent{instance="n2"}', values: 1x60}
      - {series: 'holdfast_job_indexes_rebuilt{instance="n2"}', values: 0x35 1x15}
      - {series: 'holdfast_disk_free_bytes{instance="n2"}', values: 200x60}
      - {series: 'holdfast_disk_min_free_bytes{instance="n2"}', values: 256x60}
      - {series: 'holdfast_disk_free_bytes{instance="n3"}', values: 10000-100x60}
      - {series: 'holdfast_disk_min_free_bytes{instance="n3"}', values: 256x60}
      - {series: 'holdfast_disk_refusing{instance="n2"}', values: 1x60}
      - {series: 'holdfast_quota_used_bytes{instance="n2",account="A"}', values: 91x60}
      - {series: 'holdfast_quota_limit_bytes{instance="n2",account="A"}', values: 100x60}
      - {series: 'holdfast_quota_used_bytes{instance="n3",account="A"}', values: 92x60}
      - {series: 'holdfast_quota_limit_bytes{instance="n3",account="A"}', values: 100x60}
      - {series: 'holdfast_quota_used_bytes{instance="n3",account="B"}', values: 89x60}
      - {series: 'holdfast_quota_limit_bytes{instance="n3",account="B"}', values: 100x60}
      - {series: 'holdfast_refused_total{instance="n2"}', values: 0+1x60}
      - {series: 'holdfast_job_histories_crowd_disk{instance="n2"}', values: 0x39 1x20}
      - {series: 'holdfast_disk_slow{instance="n2"}', values: 1x60}
      - {series: 'holdfast_log_fsync_duration_seconds_bucket{le="0.5"}', values: 0+90x60}
      - {series: 'holdfast_log_fsync_duration_seconds_bucket{le="+Inf"}', values: 0+100x60}
      - {series: 'holdfast_publish_duration_seconds_bucket{le="2"}', values: 0+90x60}
      - {series: 'holdfast_publish_duration_seconds_bucket{le="+Inf"}', values: 0+100x60}
      - {series: 'holdfast_metrics_omitted_series{instance="n2"}', values: 5x60}
      - {series: 'holdfast_metrics_omitted_groups{instance="n3"}', values: 1x60}
      - {series: 'holdfast_metrics_omitted_task_series{instance="n3"}', values: 5x60}
      - {series: 'holdfast_consumer_pending{stream="Q",consumer="W"}', values: 10001x60}
      - {series: 'holdfast_stream_dead_letters{stream="Q"}', values: 1x60}
      - {series: 'holdfast_consumer_dead{stream="R",consumer="W"}', values: 1x60}
      - {series: 'holdfast_source_errors{stream="STANDBY",origin="Q"}', values: 1x60}
      - {series: 'holdfast_source_errors{stream="RECOVERED",origin="Q"}', values: 0x37 1x2 0x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HoldfastNodeDown"}', value: 2}
          - {labels: '{alertname="HoldfastNoLeader"}', value: 1}
          - {labels: '{alertname="HoldfastReplicaLagging"}', value: 1}
          - {labels: '{alertname="HoldfastReplicaCorrupt"}', value: 1}
          - {labels: '{alertname="HoldfastJobIndexInconsistent"}', value: 1}
          - {labels: '{alertname="HoldfastJobIndexRebuilt"}', value: 1}
          - {labels: '{alertname="HoldfastClockWrong"}', value: 1}
          - {labels: '{alertname="HoldfastDiskLow"}', value: 2}
          - {labels: '{alertname="HoldfastDiskFull"}', value: 1}
          - {labels: '{alertname="HoldfastHistoryCrowdsDisk"}', value: 1}
          - {labels: '{alertname="HoldfastDiskSlow"}', value: 1}
          - {labels: '{alertname="HoldfastQuotaLow"}', value: 1}
          - {labels: '{alertname="HoldfastOverloaded"}', value: 1}
          - {labels: '{alertname="HoldfastSlowFsync"}', value: 1}
          - {labels: '{alertname="HoldfastSlowPublishes"}', value: 1}
          - {labels: '{alertname="HoldfastMetricsIncomplete"}', value: 2}
          - {labels: '{alertname="HoldfastTaskMetricsIncomplete"}', value: 1}
          - {labels: '{alertname="HoldfastQueueBacklog"}', value: 1}
          - {labels: '{alertname="HoldfastDeadJobs"}', value: 2}
          - {labels: '{alertname="HoldfastSourceFailing"}', value: 1}

  - name: a certificate for 100 minutes fires alerts in its last fifth and at its expiry, unless it is renewed
    interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{instance="n1",file="a.pem"}', values: 6000x110}
      - {series: 'holdfast_certificate_lifetime_seconds{instance="n1",file="a.pem"}', values: 6000x110}
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{instance="n2",file="a.pem"}', values: 6000x66 10000x44}
      - {series: 'holdfast_certificate_lifetime_seconds{instance="n2",file="a.pem"}', values: 6000x110}
    alert_rule_test:
      - {eval_time: 79m, alertname: HoldfastCertificateExpiring, exp_alerts: []}
      - eval_time: 90m
        alertname: HoldfastCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, file: a.pem}
            exp_annotations: {summary: "The certificate that n1 loaded from a.pem expires in 10m 0s. Renew it."}
      - {eval_time: 99m, alertname: HoldfastCertificateExpired, exp_alerts: []}
      - {eval_time: 101m, alertname: HoldfastCertificateExpiring, exp_alerts: []}
      - eval_time: 101m
        alertname: HoldfastCertificateExpired
        exp_alerts:
          - exp_labels: {severity: critical, instance: n1, file: a.pem}
            exp_annotations: {summary: "The certificate that n1 loaded from a.pem has expired, so new connections fail."}

  - name: a file that stays broken, a rejected connection and a skipped firing each fire an alert
    interval: 1m
    input_series:
      - {series: 'holdfast_reload_failed{instance="n1"}', values: 1x30}
      - {series: 'holdfast_reload_failed{instance="n2"}', values: 0x8 1 1 0x20}
      - {series: 'holdfast_connections_rejected_total{instance="n1"}', values: 0x8 1x22}
      - {series: 'holdfast_stream_skipped_firings_total{instance="n1",stream="Q"}', values: 0x5 1 stale}
      - {series: 'holdfast_stream_skipped_firings_total{instance="n2",stream="Q"}', values: _x7 0x23}
    alert_rule_test:
      - eval_time: 10m
        alertname: HoldfastReloadFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "n1 cannot load a changed file, and may fail to restart. Its log names the file."}
      - eval_time: 10m
        alertname: HoldfastConnectionsRejected
        exp_alerts:
          - exp_labels: {severity: critical, instance: n1}
            exp_annotations: {summary: "n1 rejects connections because few file descriptors are left. Look for a client that leaks them."}
      - eval_time: 10m
        alertname: HoldfastScheduleSkipped
        exp_alerts:
          - exp_labels: {severity: warning, stream: Q}
            exp_annotations: {summary: "A schedule of Q has skipped firings. holdfast schedule ls shows which, and why."}
      - {eval_time: 25m, alertname: HoldfastConnectionsRejected, exp_alerts: []}
      - {eval_time: 25m, alertname: HoldfastScheduleSkipped, exp_alerts: []}

  - name: a late firing fires an alert after 15 minutes, until it is enqueued
    interval: 1m
    input_series:
      - {series: 'holdfast_stream_late_firing_age_seconds{instance="n1",stream="Q"}', values: 0+60x20 stale}
    alert_rule_test:
      - {eval_time: 14m, alertname: HoldfastScheduleLate, exp_alerts: []}
      - eval_time: 16m
        alertname: HoldfastScheduleLate
        exp_alerts:
          - exp_labels: {severity: warning, stream: Q}
            exp_annotations: {summary: "A firing of a schedule of Q waits for a job that keeps failing. holdfast schedule ls shows which schedule."}
      - {eval_time: 23m, alertname: HoldfastScheduleLate, exp_alerts: []}

  - name: jobs stay put off after a bad deploy, but not during a good one
    interval: 1m
    input_series:
      - {series: 'holdfast_stream_put_off_total{instance="n1",stream="BAD",cause="unreadable"}', values: 0+5x12 60x15}
      - {series: 'holdfast_stream_put_off_total{instance="n1",stream="GOOD",cause="version"}', values: 0x5 1 2x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: HoldfastJobsPutOff
        exp_alerts:
          - exp_labels: {severity: warning, stream: BAD, cause: unreadable}
            exp_annotations: {summary: "Workflows of BAD wait for code that can run them (unreadable). Roll back or deploy a fix; holdfast job ls shows which, and why."}
      - {eval_time: 17m, alertname: HoldfastJobsPutOff, exp_alerts: []}

  - name: a queue whose jobs cannot start needs no workers
    interval: 1m
    input_series:
      - {series: 'holdfast_consumer_pending{stream="Q",consumer="W"}', values: 2000x20}
      - {series: 'holdfast_consumer_runnable{stream="Q",consumer="W"}', values: 0x20}
      - {series: 'holdfast_consumer_running{stream="Q",consumer="W"}', values: 0x20}
      - {series: 'holdfast_consumer_waiting_pulls{stream="Q",consumer="W"}', values: 0x20}
    alert_rule_test:
      - {eval_time: 15m, alertname: HoldfastQueueHasNoWorkers, exp_alerts: []}

  - name: only a group that keeps its core busy fires an alert
    interval: 1m
    input_series:
      - {series: 'holdfast_engine_busy_seconds_total{instance="n1",group="1"}', values: 0+54x30}
      - {series: 'holdfast_engine_busy_seconds_total{instance="n1",group="2"}', values: 0+30x30}
    alert_rule_test:
      - {eval_time: 15m, alertname: HoldfastEngineSaturated, exp_alerts: []}
      - eval_time: 25m
        alertname: HoldfastEngineSaturated
        exp_alerts:
          - exp_labels: {severity: warning, group: "1"}
            exp_annotations: {summary: "Group 1 uses 90% of its core. Add groups with holdfast cluster groups N."}

  - name: all nodes report a difference of replicas, and it fires one alert
    interval: 1m
    input_series:
      - {series: 'holdfast_replicas_differing{instance="n1",group="1"}', values: 0x5 1x5}
      - {series: 'holdfast_replicas_differing{instance="n2",group="1"}', values: 0x5 1x5}
      - {series: 'holdfast_store_missing_payloads_total{instance="n2",group="1"}', values: 0x5 1x5}
    alert_rule_test:
      - {eval_time: 4m, alertname: HoldfastReplicasDiffer, exp_alerts: []}
      - eval_time: 8m
        alertname: HoldfastReplicasDiffer
        exp_alerts:
          - exp_labels: {severity: critical, group: "1"}
            exp_annotations: {summary: "The replicas of group 1 differ. holdfast cluster status names the replica and the remedy."}
      - eval_time: 8m
        alertname: HoldfastRecordIncomplete
        exp_alerts:
          - exp_labels: {severity: warning, group: "1", instance: n2}
            exp_annotations: {summary: "Group 1 on n2 has stored a history record without its payload. Run holdfast cluster verify."}

  - name: a backup that takes a little longer is not overdue
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_overdue{instance="n1"}', values: 1x20 0x10 1x70}
      - {series: 'holdfast_backup_overdue{instance="n2"}', values: 1x20 0x10 1x70}
    alert_rule_test:
      - {eval_time: 65m, alertname: HoldfastBackupOverdue, exp_alerts: []}
      - eval_time: 100m
        alertname: HoldfastBackupOverdue
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "No backup was completed within --backup-interval. See the log of the job that runs holdfast backup."}

  - name: an archive that is behind, down or gone fires an alert, and one with a working archiver does not
    interval: 1m
    input_series:
      - {series: 'holdfast_archive_age_seconds{job="archive/behind"}', values: 1x5 61+60x15}
      - {series: 'up{job="archive/down"}', values: 1x5 0x15}
      - {series: 'holdfast_archive_age_seconds{job="archive/gone"}', values: 1x5 stale}
      - {series: 'holdfast_archive_age_seconds{job="archive/moved",instance="a"}', values: 1x5 stale}
      - {series: 'holdfast_archive_age_seconds{job="archive/moved",instance="b"}', values: _x6 1x15}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastArchiveBehind, exp_alerts: []}
      - eval_time: 15m
        alertname: HoldfastArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: archive/behind}
            exp_annotations: {summary: "The archive of archive/behind cannot restore the last minute, or its archiver is gone. See the log of holdfast archive run."}
          - exp_labels: {severity: warning, job: archive/down}
            exp_annotations: {summary: "The archive of archive/down cannot restore the last minute, or its archiver is gone. See the log of holdfast archive run."}
          - exp_labels: {severity: warning, job: archive/gone}
            exp_annotations: {summary: "The archive of archive/gone cannot restore the last minute, or its archiver is gone. See the log of holdfast archive run."}

  - name: a gap fires an alert for an hour, also if it is noticed at the start or the archiver restarts
    interval: 1m
    input_series:
      - {series: 'holdfast_archive_last_gap_timestamp_seconds{job="archive/whole"}', values: 0x140}
      - {series: 'holdfast_archive_last_gap_timestamp_seconds{job="archive/gap"}', values: _x70 4200x2 0x70}
    alert_rule_test:
      - eval_time: 100m
        alertname: HoldfastArchiveGap
        exp_alerts:
          - exp_labels: {severity: warning, job: archive/gap}
            exp_annotations: {summary: "The archive of archive/gap has lost some moments. holdfast archive status lists them."}
      - {eval_time: 131m, alertname: HoldfastArchiveGap, exp_alerts: []}

  - name: a replaced cluster fires until it is accepted
    interval: 1m
    input_series:
      - {series: 'holdfast_archive_cluster_replaced{job="archive/a"}', values: 0 1 1 0}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastClusterReplaced
        exp_alerts:
          - exp_labels: {severity: critical, job: archive/a}
            exp_annotations: {summary: "An empty cluster has replaced that of archive/a. Restore it, or run holdfast archive accept."}
      - {eval_time: 3m, alertname: HoldfastClusterReplaced, exp_alerts: []}

  - name: the log that is kept for an archiver does not make a disk low
    interval: 1m
    input_series:
      - {series: 'holdfast_disk_free_bytes{instance="keeps"}', values: 10000-100x60}
      - {series: 'holdfast_disk_min_free_bytes{instance="keeps"}', values: 2000x60}
      - {series: 'holdfast_log_kept_for_archive_bytes{instance="keeps"}', values: 0+100x60}
      - {series: 'holdfast_disk_free_bytes{instance="fills"}', values: 10000-100x60}
      - {series: 'holdfast_log_kept_for_archive_bytes{instance="fills"}', values: 0+10x60}
    alert_rule_test:
      - eval_time: 45m
        alertname: HoldfastDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: fills}
            exp_annotations: {summary: "The disk of fills is nearly full, or will be within four hours."}

  - name: one request of a webhook fires an alert, and a browser's old link does not
    interval: 1m
    input_series:
      - {series: 'holdfast_http_link_rejections_total{instance="g1",route="events"}', values: 0+1x10}
      - {series: 'holdfast_http_link_rejections_total{instance="g1",route="enqueue"}', values: 0x5 1x5}
      - {series: 'holdfast_http_expiring_link_requests_total{instance="g1",route="enqueue"}', values: 0x5 1x5}
    alert_rule_test:
      - eval_time: 10m
        alertname: HoldfastWebhookRejected
        exp_alerts:
          - exp_labels: {severity: warning, route: enqueue}
            exp_annotations: {summary: "The HTTP gateway has rejected requests of a correctly signed link, so their jobs were not stored. Its log names the task and the cause."}
      - eval_time: 10m
        alertname: HoldfastWebhookLinkExpiring
        exp_alerts:
          - exp_labels: {severity: warning, route: enqueue}
            exp_annotations: {summary: "A link that enqueues jobs will soon expire. The HTTP gateway's log names the task; give its sender a new link."}
