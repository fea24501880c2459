// Package job implements "holdfast job", a NATS client that adds, shows, waits for, cancels, finishes and reschedules jobs.
// With --batch, it shows, lists, waits for or cancels a batch.
//
// The JOB requests answer for stored jobs, and by sequence or Holdfast-Id for recorded ones. Everything else comes from
// scans of the dead-letter and history streams, newest first. --scan bounds each, and a result that it cut says so.
package job
