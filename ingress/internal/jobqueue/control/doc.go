// Package control answers the JOB requests of a job queue. Everything runs on the engine's goroutine.
//
// Each request is an operation of the planner. It reads the planned state, and is answered once that is applied. The
// state of a stored job comes from an Index, and that of a job that has ended from a History.
//
// An INFO that waits exists only in the leader's memory. The queue's owner reports the jobs that die or end, and the
// request is then planned again. One with "seqs" waits for the first of many jobs, and returns only outcomes.
//
// The CANCEL of a batch only starts to end its members, and then waits like an INFO.
//
// LIST takes its candidates from the index if few jobs have the requested state, and otherwise reads the stream in order.
// Its views read only indexes and the jobs that they list. A page is filled in short steps, one per turn of the engine, so
// that it does not hold up other queues. It is therefore not a snapshot.
//
// SEARCH works like LIST, but returns only sequences, and BULK changes the jobs of one such page. The client holds the
// position of both, so they continue with the next leader. Selecting all jobs first keeps an action from reaching the jobs
// that enter a state because of it.
package control
