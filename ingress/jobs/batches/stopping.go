package batches

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

func (s *Set) stoppingKey(seq uint64, name jobs.Name) []byte {
	return append(s.numberKey(rowkind.BatchStopping, seq), name[:]...)
}

// Stopping must be called before End for a job that still has a lease. The waits for its batches then last until
// Stopped.
func (s *Set) Stopping(seq uint64, links jobs.Links) {
	for _, named := range s.memberships(seq, links) {
		if b, ok := s.readBatch(named.Name); ok {
			s.putTag(&b, tagStopping, seq, nil)
			s.putBatch(&b)
			s.rows.Put(s.stoppingKey(seq, b.name), nil)
			s.anyStopping = true
		}
	}
}

// Stopped is called when a job's last lease ends, and reports whether that changed anything. It reads no rows unless
// some job is stopping.
func (s *Set) Stopped(seq uint64) (changed bool) {
	for s.anyStopping {
		end := append(s.valueBuf[:0], s.numberKey(rowkind.BatchStopping, seq+1)...)
		key, _, ok := s.rows.Seek(s.numberKey(rowkind.BatchStopping, seq), end)
		if !ok {
			break
		}
		if len(key) != 1+8+len(jobs.Name{}) {
			s.markCorrupt()
			return true
		}
		name := jobs.Name(key[1+8:])
		s.rows.Delete(s.stoppingKey(seq, name))
		if b, ok := s.readBatch(name); ok && s.hasTag(&b, tagStopping, seq) { // it may have been forgotten
			s.rows.Delete(s.tagKey(b.id, tagStopping, seq))
			if b.pending == 0 && b.waiters > 0 && !s.hasStopping(&b) {
				s.addTask(task{kind: taskDecide, id: b.id})
			}
		}
		_, _, s.anyStopping = s.rows.Seek([]byte{rowkind.BatchStopping}, []byte{rowkind.BatchStopping + 1})
		changed = true
	}
	if changed {
		s.unblockCascades(seq)
	}
	return changed
}

func (s *Set) hasStopping(b *batch) bool {
	return s.anyStopping && b.flags&flagTags != 0 && s.nextLink(b.id, roleTag, tagStopping)&^tagValue == tagStopping
}
