package jobs

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// keyTable stores the key rows and their chains (chain.go): which job is first for each key, and which jobs wait behind it.
// It never changes a lane; jobIndex moves jobs between lanes and chains.
type keyTable struct {
	policy  *policy
	rows    *rowStore
	backlog *backlog
	leases  *leaseTable

	blocked uint64 // the jobs that are in a chain or parked
	census  blockedCensus
}

// keyRow is the value of a key row.
type keyRow struct {
	chainPriorities
	chain

	// ownerSeq is the key's first job, which is in a lane, is parked or has a lease. The jobs in the chain have higher
	// sequences, unless they were indexed during its lease.
	ownerSeq uint64
}

// keyRow returns the row of a key, and whether any job owns the key. A purge deletes the row even while a lease holds the
// key, so the lease then stands in for the row.
func (kt *keyTable) keyRow(key Name) (keyRow, bool) {
	value, ok := kt.rows.get(kt.rows.nameKey(rowkind.Key, key))
	if !ok {
		if l := kt.leases.byKey[key]; l != nil {
			return keyRow{ownerSeq: l.seq}, true
		}
		return keyRow{}, false
	}
	d := decoder{Rest: value}
	row := d.keyRow()
	return row, kt.rows.checkDecoded(&d, "key")
}

func (d *decoder) keyRow() keyRow {
	row := keyRow{ownerSeq: d.Uvarint(), chain: chain{length: d.Uvarint()}}
	if len(d.Rest) > 0 {
		d.inlineBlocks(&row.chain)
		row.chainPriorities = d.chainPriorities()
	}
	return row
}

// putKeyRow stores the row of a key. It omits the fields of feature level 11 unless they are in use.
func (kt *keyTable) putKeyRow(key Name, row *keyRow) {
	value := codec.AppendUvarints(kt.rows.valueBuf[:0], row.ownerSeq, row.length)
	if row.usesBlocks() || row.chainPriorities != (chainPriorities{}) {
		value = row.appendInline(value)
		value = row.appendPriorities(value)
	}
	kt.rows.put(kt.rows.nameKey(rowkind.Key, key), value)
}

// appendToChain adds a job to the chain of its key, and reports whether the key's owner may now inherit a higher priority.
func (kt *keyTable) appendToChain(e *entry, row *keyRow) (raises bool) {
	highest := row.highestPriority()
	e.inChainPriorities = kt.policy.cfg.KeyPriority
	if e.inChainPriorities {
		row.counts[e.lane.priority]++
	}
	kt.countBlocked(e)
	kt.addToBlocks(&row.chain, e)
	kt.putKeyRow(e.key, row)
	return row.highestPriority() != highest
}

// chainedEntry returns the entry of a job if it is in the chain of its key.
func (kt *keyTable) chainedEntry(e *entry) (entry, bool) {
	if !e.hasKey() || kt.blocked == 0 {
		return entry{}, false
	}
	row, _ := kt.keyRow(e.key)
	place, ok := kt.findChained(&row, e)
	return place.entry, ok
}

// updateChained stores a change of a job that is in a chain.
func (kt *keyTable) updateChained(e *entry) {
	row, _ := kt.keyRow(e.key)
	if place, ok := kt.findChained(&row, e); ok {
		kt.replaceChained(&place, row.appendChained(nil, *e))
		kt.putKeyRow(e.key, &row)
	}
}
