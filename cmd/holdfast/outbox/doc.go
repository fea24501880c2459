// Package outbox implements "holdfast outbox", which publishes the rows of a PostgreSQL table as jobs. An application
// inserts a row in its own transaction, so the job exists exactly if that transaction commits.
//
// A row is deleted only after its PubAck. A row that is published again, after a crash or by two relays at once, is a
// duplicate by its ID. The advisory lock therefore only saves work, and a relay that cannot reach the cluster frees it.
// Behind a pooler, the lock and all settings belong to a transaction (session.go).
//
// The scanner lists each new row, but never without those committed before it. The backlog keeps the number, size and
// subject of each listed row, in one lane per queue. Lanes publish their pages concurrently, so rows that wait cost other
// queues nothing. Within a lane, a row is not sent before the PubAcks of the earlier rows with its key or unique name, or
// in a batch that it waits for. The rows of a subject share messages.
//
// An invalid row gets its error set. A row that fails for another reason stays as it is, and holds back only the rows that
// must follow it, until the lane's next round. If its tenant is full, the other rows of that tenant wait with it.
//
// The backlog is only a cache of the table. A slow sweep compares the two, and if a row's subject or a queue has changed,
// the relay starts again with an empty backlog.
//
// Errors about the connection are fixed texts. Those of pgx and PostgreSQL quote parts of the URL, and in a malformed URL
// any part may be the password.
package outbox
