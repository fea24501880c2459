package plan

import "testing"

func TestAJobIsReadFromTheStoreOnce(t *testing.T) {
	t.Parallel()
	const jobs = 100
	w := newWorld(t, Config{TailBytes: 1, AheadBytes: 4 << 10})
	s := w.jobQueue()
	for range jobs {
		w.store("a", "payload", "")
	}
	w.p.Flush()
	w.commitAll()
	if first := s.Planned(5); first == nil || s.Planned(5) != first {
		t.Fatalf("job 5 is %+v, and was read again", first)
	}
	s.Remove(5)
	w.p.Flush()
	w.commitAll()
	if m := s.Get(5); m != nil {
		t.Fatalf("the removed job is still there: %+v", m)
	}
	for seq := range uint64(jobs) {
		s.Planned(seq)
		if w.p.recentJobs.bytes > 1<<10 {
			t.Fatalf("the recent jobs take %d bytes", w.p.recentJobs.bytes)
		}
	}
}
