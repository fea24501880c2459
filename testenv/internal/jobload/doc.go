// Package jobload is a workload for a job queue under faults, and the check of what its clients saw. The caller injects
// the faults.
//
// # Workload
//
// Publishers on every node send jobs of 20 tenants with random priorities, and retry each with its message ID until it
// is acknowledged. Most jobs have one of 100 keys. Some are delayed, some are cancelled after their PubAck, and some are
// delayed beyond the end of the run. Workers fetch one job at a time. They nak 5% of the deliveries, delete a few running
// jobs, abandon a few, and fail or term the jobs that are marked for it. A tenant may hold two leases.
//
// With Config.Limits, a service runs a third of the jobs. They have one of 13 sites, each of which may hold two leases, and
// one site also has a rate with a burst.
//
// # Check
//
// At the end the workers drain the queue, and the remaining jobs and the dead letters are read.
//
//	lost         an acknowledged job is neither done, cancelled, stored nor dead-lettered
//	duplicated   a job has two sequences or two dead letters, or is both stored and dead-lettered
//	returned     a job is stored, or was delivered to a later pull, after its ack or cancellation was confirmed
//	early        a job or a retry arrived before its time
//	miscounted   a consumer sequence or an attempt was used twice, or max_deliver was not kept
//	reordered    in the order of consumer sequences, a job of a key follows a later job of that key
//	overlapping  two leases of a key, or three of a tenant or a site, were held at once
//	hurried      a site got more deliveries than its rate and its burst allow
//	stuck        the queue did not drain, or its counts do not match the stored jobs
//
// A lease is certainly held from the arrival of its job until the worker replies, or until ack_wait after the pull was
// sent. Only these intervals are compared, so a slow network or worker cannot cause a false report.
//
// # Workflows
//
// With Config.Workflows, a second queue gets chains of two to five batches that end in a callback. Publishes are retried
// with their Holdfast-Id. Workers repeat some acks, and terminate 2% of the jobs. The check derives each job's outcome
// from the graph, and compares it with the deliveries and the history stream.
//
//	premature    a job was delivered, or ended, before a member of a batch that it waits for had ended
//	repeated     a job was released twice: it has two sequences, records or leases, repeats an attempt or ran after its end
//	lost         an acknowledged job has no record, or is done without a worker's ack
//	corrupt      the record of a done job does not have that job's payload
//	misjudged    a job ran despite a failed dependency, or died without one
//	rejected     a valid publish got error 10003, for example because its batch was forgotten
//
// # Library
//
// With Config.Library, three processes use clients/go on a queue that it declares. Concurrent enqueues of plain jobs share
// messages. Orders save four steps, and between them sleep, wait for a signal and fan out. Sagas retry a step, compensate
// and die, or are cancelled. Races wait for the first of a signal, a message and a timeout. Chats receive six messages, some
// of which are sent twice, and restart halfway. Agents stream steps that often fail to a follower that reconnects.
// Bursts of quick jobs with keys are leased ahead, and one of their workers freezes for two leases in the middle of a burst.
// The check compares the events that the processes print with the queue and its history stream. Its findings start with
// "library":
//
//	lost              a job that was confirmed or has started is neither stored, nor finished with a record
//	duplicated        a job, or a child of a fan-out, has two sequences or two records
//	step repeated     a step ran after its save was confirmed
//	step changed      a later run observed another value, failure, message or winner of a race
//	signal lost       a job did not receive the value of a confirmed signal
//	message lost      a job did not receive a confirmed message, or not in its order
//	message repeated  a job received a message twice, or had one left at its end
//	failure task      a dead or cancelled job has not exactly one failure job that saw its steps, or another job has one
//	output            a follower neither got exactly the output of the saved tries, nor learned that it is incomplete
//	stale start       a worker woke, and started more jobs than it has slots behind later jobs of their keys
//	stuck             a job never ended, or no enqueue was confirmed
//	failed            a job is dead or cancelled without a cause
//	rejected          an enqueue failed for another reason than a missing answer
//	exited            the producer or a worker failed
package jobload
