// Package jobs schedules the jobs of a job queue. It is a pure state machine over ordered rows: it has no goroutine,
// clock or I/O, and its owner supplies the time and the randomness.
//
// # Use
//
//	Rules.Check, Rules.Read    validate a publish; read the attributes of a stored job
//	Unique                     the unique names of a queue
//	Debounces                  the chains of replacements that have a longest delay
//	Create, Load               a Scheduler for one consumer
//	Backlog, Index, Indexed    index the jobs that were stored before the consumer was created
//	Add, Remove, Purge         the stream changed
//	Peek, Confirm, Take        deliver a job
//	Park, Reserve, Route       pass it over instead
//	Pulled                     a worker is alive
//	Sent, Return               the delivery has left, or could not
//	Holds, Unpark              share keys with the other consumers of the queue
//	Rescan, Has, Transfer      subjects pass from one consumer of the queue to another
//	Handover                   the search for the jobs of subjects that the consumer has given up
//	Err, Rebuild               replace an inconsistent index
//	Reviewing, Review          revisit the waiting jobs after a change that affects many
//	Release, ReleaseAll        end the leases of removed jobs
//	Ack, Nak, Term, Extend     a worker replied
//	RestartAttempts            a workflow has made progress
//	TimedOut                   the worker should stop
//	Replace, Replaced          a newer job takes the place of one that runs
//	Grants                     a lease may publish children
//	Snooze, Move, RetryNow     change when a job runs
//	MoveTo, Postpone           follow the corrections of the clock
//	Describe, Find, Census     inspect the jobs, and verify their counts
//	Schedules                  the schedules of a queue and their firings
//	Deadline, Tick, ReadyAt    timers
//	Flush                      write the buffered rows, before every envelope is sealed
//
// A Scheduler follows the planned state. After Flush its rows are complete, so the owner handles a plan rebuild by
// dropping it and calling Load again. A change of the stream and the call that reports it belong in the same envelope.
//
// # Index
//
// The jobs of one priority and tenant form a lane, with one list of new jobs and one of resumed jobs. Each priority has
// a list of turns, one for each lane that has entries. All lists are sorted by time, so a delay or a retry is a position
// in the future and nothing moves when it falls due. Only the owner of a key is in a lane; the other jobs of that key
// wait in its chain. The position of a new job follows from its message, so it needs no row besides its entry. From
// feature level 11, the new jobs without a delay share rows, and so do those of a chain; see packedList and chain.
//
// With Config.KeyPriority the owner is in the lane of the highest priority in its chain; see inherit.go.
//
// A key holds across the consumers of a queue. Its owner in one consumer is parked, outside of any lane, while another
// consumer has a lease on the key or an earlier job of it. The Owner carries these questions between the Schedulers.
//
// A lane that is served becomes resident: it gives up its turn row and is ranked in memory, until its tenant holds no
// lease. So does a lane whose turn comes while its tenant is at the cap. Memory therefore follows the leases, except for a
// few dozen bytes for each lane in the Census.
//
// No period has more deliveries than a rate allows, counted when they are sent; see the type rate.
//
// Under a tenant rate, a row holds the earliest time of each tenant's next delivery, and a lane's turn is never served
// before it. A periodic sweep deletes the rows of idle tenants.
//
// A lease records its worker. The jobs of a lost worker become suspects, which are kept apart; see lost.go and roster.
//
// A job that needs a worker with support for workflows may wait in a reserved lane; see reserve.go.
//
// Buckets only serve the counts. Each holds the number of delayed entries that fall due in one second. Among
// many buckets, an entry in the far future gets one of its own.
//
// # Cost
//
// A call does a constant number of row operations, with these exceptions: Peek, Tick, Review and Dead do up to MaxStep
// steps, Find reads up to maxFind rows, Rebuild.Collect up to collectStep, Flush writes the lanes that changed, and Load
// reads the leases and the lanes of their tenants. A job with a key also costs a few reads in each other consumer that has
// jobs.
//
// Seeking across deleted rows is slow. A list therefore stores its first position, so that consumed rows are never
// visited again, and the gaps that it has already crossed, so that cancelled rows are not.
//
// The rows are described in docs/contributing/formats.md.
package jobs
