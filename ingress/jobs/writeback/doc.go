// Package writeback keeps the rows of a busy job index in the leader's memory, so that a row which is soon replaced or
// deleted never reaches the store. It has no goroutine or clock. Buffer (buffer.go) is the entry point. It combines a
// redo log (redolog.go) with a cache (cache.go), which keeps its rows in a sorted table (table.go).
//
// # Redo log
//
// A Buffer passes every call to its Store until its rows change often. It then opens: Flush stores the changes of an
// envelope as one redo log record, and the rows stay in memory as dirty. When the redo log or the dirty rows exceed their
// limit, the oldest record is retired: the rows that have not changed since are written, and the record is deleted. A
// Buffer that is no longer busy retires all its records, in bounded steps, and closes.
//
// A delete goes to the Store at once, unless the row is known not to be there. The Store therefore holds no row that
// was deleted, but it may lack a row or hold an earlier value. Store and redo log together are complete after each Flush,
// and Load restores the dirty rows from the redo log. Nothing else may read the Store's rows while there is a redo log.
//
// # Cache
//
// An open Buffer also caches the rows that it has read or retired. A row is linked if the Store is known to have no
// other row between it and the next row in memory, so seeks and lookups of absent keys need no read either. Clean rows
// are evicted by the CLOCK algorithm.
//
// # Memory
//
// The Buffers of a group share a Pool. An open Buffer gets an equal share, of which dirty rows take at most half. The
// rows that it keeps for reuse (spare.go) count too. A closed Buffer holds no rows, and stays closed while the Pool has no
// room for it.
//
// The redo log's rows are described in docs/contributing/formats.md.
package writeback
