// Package tasklimits keeps the limits of a job queue's tasks, and the settings of their single values. Package jobs enforces
// them.
//
// A Store follows the planned state of the queue's rows, which docs/contributing/formats.md describes. It keeps the limits
// in memory, and reads the row of a value when it is first needed. Its owner calls Reload after a plan rebuild.
//
//	store.go    the settings, and the value and allowance of a job
//	changes.go  the part of JOB.CONFIGURE that changes them
package tasklimits
