// Package outcome determines what has become of a backup's job in a queue that has lived on. It does no I/O.
//
// The leader of a restored queue applies the rule to the queue's history. A node applies it to the replies of JOB.INFO, for
// the report of "holdfast queue restore", and for a restore into another cluster.
package outcome
