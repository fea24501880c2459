// Package work implements "holdfast work", which runs one process, or sends one HTTP request, for each job of a queue.
// Package ingress/worker pulls the jobs and keeps their leases; this package is its handler.
//
// A job's processes run under a supervisor, which leaves none behind. They are stopped when the job is cancelled, times out,
// loses its lease or outlasts the grace period, and the exit code then does not count: a script that exits with 0 on SIGTERM
// has not finished its job.
//
// A failure that is not the job's returns it without using an attempt, and slows the worker: resources does so for a
// shortage on this host, and endpoint for an HTTP endpoint that is down or busy.
//
// Output is read as it is written, and only the part that is reported is kept. The processes' standard error is passed on
// unchanged. The command's own lines go to standard error too, with users' text escaped.
package work
