// Package migrate implements "holdfast import", which copies streams and their durable consumers from a JetStream server
// into Holdfast.
//
// It sends the source only info, list and message get requests. It keeps no state of its own: the target stores how far
// each stream has come, and rejects publishes until the import of that stream is done.
//
// A run inspects every stream on both sides, copies the messages of all, verifies all against the source, creates and
// verifies the consumers, and only then ends the imports. So a run whose verification fails leaves every copy resumable.
//
// With --job-queue, a work queue is created on the target as a job queue, which indexes the messages as jobs.
package migrate
