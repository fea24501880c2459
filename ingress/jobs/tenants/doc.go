// Package tenants keeps the settings of a job queue's single tenants, and counts the stored jobs of those that have a limit
// on them.
//
// A Store follows the planned state of the queue's rows, which docs/contributing/formats.md describes. It reads a row when
// it is first needed, so a new leader loads nothing, and a queue without such rows reads none. Its owner calls Reload after
// a plan rebuild.
//
//	store.go    the settings, and their view for a scheduler
//	changes.go  the part of JOB.CONFIGURE that changes them
//	counts.go   the counts, and the limit on stored jobs
package tenants
