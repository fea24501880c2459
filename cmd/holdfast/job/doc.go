// Package job implements "holdfast job", a NATS client that adds, shows, waits for, cancels, finishes and reschedules jobs.
// With --batch, it shows, lists, waits for or cancels a batch.
//
// The JOB requests find stored jobs, and recorded ones by sequence or Holdfast-Id. Everything else comes from
// scans of the dead-letter and history streams, newest first. --scan bounds each, and a truncated result is marked.
package job
