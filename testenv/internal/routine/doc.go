// Package routine is a workload of running jobs for routine events, and the check of what its workers saw. The caller
// creates the queue and injects the kills, restarts and disk stalls; `make routine` does so for Holdfast and JetStream.
//
// # Workload
//
// Ten jobs a second take 0.1 to 15 s, which keeps about 30 workers busy and leaves the others with waiting pulls. Each event
// falls into a burst of short jobs, so that deliveries are in flight. A publish is retried with its message ID until it is
// acknowledged. A deploy starts new workers and drains the old ones. A [Worker] runs one job at a time, reports progress,
// and retries its ack until it is confirmed. There are four kinds: a loop on nats.go's Consume, package ingress/worker,
// "holdfast work" and clients/go. Only the first shows its deliveries, renewals and acks; for the others, any second start
// counts as repeated.
//
// # Check
//
// [Check] is a pure function of the [History]. It finds:
//
//	lost          an acknowledged job that no worker finished
//	stuck         jobs that were still stored at the end
//	overlapping   a start while another worker had the job, was reporting, and had no confirmation of its ack yet
//	repeated      any other start after the first
//	prefetched    a job that arrived while its worker was busy, and waited there
//	pulled again  the same in a worker that had reconnected; nats.go then sends an extra pull, even during a job
//	stranded      a delivery that no worker ran, and that the server did not take back within half an ack_wait
//	exited        a worker that ended with an error
//	overdue       a job that a kill stranded, and that did not return within one ack_wait of the new leader's service
//
// A stranded delivery shows as a job that later jobs overtook, or as an attempt that is missing between two runs. It is
// charged to the kill, restart or stall during which it can have been on its way, and otherwise to the deploys.
//
// A job is overdue only if a job published after its deadline overtook it, so busy workers cause no false report. The
// deadline includes the retry delay and a second of slack. A later stall moves it by its length, and a later leader change
// restarts it.
package routine
