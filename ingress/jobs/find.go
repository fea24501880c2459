package jobs

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxFind bounds the rows that Find reads.
const maxFind = 4096

// Find returns the sequences of all indexed jobs in a state, in no order. It returns false if that would take more than
// maxFind rows, or pass many deleted ones. It changes nothing.
func (s *Scheduler) Find(state jsapi.JobState, now int64) (seqs []uint64, ok bool) {
	if s.rows.rebuilding() && state != jsapi.JobRunning {
		return nil, false
	}
	now = max(now, s.policy.clock)
	switch state {
	case jsapi.JobRunning:
		for seq, l := range s.leases.bySeq {
			if !l.gone {
				seqs = append(seqs, seq)
			}
		}
		return seqs, true
	case jsapi.JobDead:
		return s.index.findDead()
	case jsapi.JobBlocked:
		return s.keys.findBlocked()
	case jsapi.JobDelayed:
		return s.lanes.findEntries(now+1, Never, s.delays.jobs)
	case jsapi.JobReady:
		if s.lanes.readyCount() > maxFind {
			return nil, false
		}
		return s.lanes.findEntries(0, now, min(s.lanes.entries, maxFind))
	default:
		return nil, true
	}
}

func (ix *jobIndex) findDead() (seqs []uint64, ok bool) {
	if ix.dead.count > maxFind {
		return nil, false
	}
	p := ix.dead.head
	for i := range ix.dead.count {
		if i > 0 {
			p, ok = ix.rows.nextInList(&ix.dead, p)
			if !ok {
				return nil, false
			}
		}
		seqs = append(seqs, p.id)
	}
	return seqs, true
}

// findBlocked returns the blocked jobs. It reads the chain rows first. While jobs are missing, it continues with the job
// rows, for parked jobs, and with the key rows, for inline blocks.
func (kt *keyTable) findBlocked() (seqs []uint64, ok bool) {
	if kt.blocked > maxFind {
		return nil, false
	}
	for _, kind := range [...]byte{rowkind.Chain, rowkind.Job, rowkind.Key} {
		from, rows := []byte{kind}, kt.rows.newSeeker(kind)
		for budget := maxFind; uint64(len(seqs)) < kt.blocked && budget > 0; budget-- {
			key, block, found := rows.seek(from)
			if !found {
				break
			}
			from = keyAfter(from, key)
			if kind == rowkind.Key {
				row, _ := kt.keyRow(Name(from[1:]))
				block = slices.Concat(row.head, row.tail)
			}
			cursor := blockCursor{block: block}
			for kt.nextInBlock(&cursor, &entry{}) {
				if kind != rowkind.Job || cursor.parked {
					seqs = append(seqs, cursor.seq)
				}
			}
		}
	}
	return seqs, uint64(len(seqs)) == kt.blocked
}

// findEntries returns the jobs of all lanes and lines whose times are from first to last. atMost is an upper bound for their
// number, at which the search stops.
func (ls *laneSet) findEntries(first, last int64, atMost uint64) (seqs []uint64, ok bool) {
	if atMost > maxFind {
		return nil, false
	}
	seqs, ok = ls.findInLists(rowkind.Entry, first, last, atMost)
	if !ok || ls.gates.jobs == 0 {
		return seqs, ok
	}
	inLines, ok := ls.findInLists(rowkind.LineEntry, first, last, min(atMost, ls.gates.jobs))
	seqs = append(seqs, inLines...)
	slices.Sort(seqs)
	return slices.Compact(seqs), ok // the head of a line can be in both
}

// findInLists walks the rows of one kind in key order, and within each list seeks past the rows that are too early or too
// late.
func (ls *laneSet) findInLists(kind byte, first, last int64, atMost uint64) (seqs []uint64, ok bool) {
	from, rows := []byte{kind}, ls.rows.newSeeker(kind)
	for range maxFind {
		if uint64(len(seqs)) >= atMost {
			return seqs, true
		}
		key, value, found := rows.seek(from)
		if !found || len(key) <= posLen {
			return seqs, key == nil
		}
		if isPack(key) {
			from = keyAfter(from, key)
			if first > 0 { // packs hold only ready jobs, so a search for delayed jobs skips all packs of the lane
				from[lanePrefixLen] = 0xff
				continue
			}
			for ; len(value) >= packedLen; value = value[packedLen:] {
				seqs = append(seqs, packedAt(lastNumber(key), value).id)
			}
			continue
		}
		l := list{prefix: slices.Clone(key[:len(key)-posLen])}
		switch p := posOfKey(key); {
		case p.at < first:
			from = l.key(from[:0], pos{at: first})
		case p.at > last:
			from = append(append(from[:0], l.prefix...), 0xff) // past the end of this list
		default:
			seqs = append(seqs, p.id)
			from = l.key(from[:0], p.next())
		}
	}
	return nil, false
}
