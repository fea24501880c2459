// Package control serves the JOB requests of a job queue. Everything runs on the engine's goroutine.
//
// Queue.Call (queue.go) passes a request to the method for its verb, which validates it and submits a plan.Op. The
// planner calls the operation's Plan, which reads or changes the planned state and returns the envelope (Raft entry)
// that the result depends on. Once that is applied, Done sends the reply. The state of a stored job, which is still in
// the queue, comes from an Index, and that of a job that has ended from a History.
//
//	lookup.go           jobOp, the base of the requests about one job
//	info.go, waits.go   INFO, which may wait; outcomes.go has its form for many jobs
//	follow.go           the form of INFO that returns a job's output; also follow_changes.go
//	change.go           CANCEL and RUN
//	finish.go, skip.go  FINISH and SKIP, which make a waiting or a dead job done
//	signal.go           SIGNAL
//	forget.go           FORGET
//	list.go             LIST, with its views in views.go and ended.go, and its conditions in selector.go
//	search.go, bulk.go  SEARCH and BULK
//	removals.go         the forms of BULK that cancel or purge, UNDO, and the view of removals
//	labels.go           the selections by label; second_pass.go has the BULK that ends a cancel by label
//	erase.go            ERASE, and the forms of SEARCH and BULK that erase; erase_marks.go remembers what they erase
//	tenants.go          the view of tenants
//	limits.go           the view of limits, and the check of a handler's wait
//	results.go          RESULTS; batch.go has the other uses of batches
//	named_schedules.go  SCHEDULE
//
// An INFO that waits exists only in the leader's memory. The queue's owner, package jobqueue, reports the jobs that die
// or end, and the request is then planned again. An INFO with "seqs" waits for the first of many jobs, and returns only
// outcomes. The CANCEL of a batch only starts to end its members, and then waits like an INFO.
//
// LIST takes its candidates from the index if few jobs have the requested state, and otherwise reads the stream in
// order. Its views read only indexes and the jobs that they list. A page is filled in short steps, one per turn of the
// engine, so that it does not hold up other queues. It is therefore not a snapshot.
//
// SEARCH works like LIST, but returns only sequences, and BULK changes the jobs of one such page. The client holds the
// position of both, so they continue with the next leader. The client selects all jobs first, so that an action does
// not reach the jobs that enter a state because of that action.
package control
