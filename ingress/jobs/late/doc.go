// Package late stores the late firings of a queue's schedules. It does no I/O.
//
// A firing is late if the previous job of its schedule has failed and has not ended. The late firings of a schedule wait
// for that job. Once it has ended they are ready, and the oldest is enqueued. The others then wait for the new job.
//
// The rows need feature level 17, and are described in docs/contributing/formats.md.
package late
