// Package lineage distinguishes a job queue from the other queues that have had its name, and therefore its sequences.
//
// Replies that contain a job's sequence also contain the queue's ID. A client returns both in the header
// X-Holdfast-Origin, and the server rejects the request if that sequence now means another job.
//
// The ID is the time of the queue's creation, which backups and moves keep. A restore normally skips the sequences that
// were assigned after the backup, so the ID stays. A restore that keeps the sequences is a rewind. It gives the queue a new
// ID, and the previous ID remains valid only for the jobs that the backup knows.
package lineage
