package plan

import "testing"

func TestQueriesDoNotStarveTheirLane(t *testing.T) {
	t.Parallel()
	const queries = 5000
	w, planned := newWorld(t, Config{}), 0
	w.p.SetTimeLimit(func() bool { return true })
	submit := func(base OpBase) (position *int) {
		position = new(int)
		w.p.Submit(&testOp{OpBase: base, plan: func(*Planner) uint64 { planned++; *position = planned; return 0 }})
		return position
	}
	for range 2 {
		planned = 0
		submit(OpBase{Lane: 1})
		earlier, query := submit(OpBase{Lane: 1}), submit(OpBase{Lane: 1, Query: true})
		for range queries {
			submit(OpBase{Lane: 1, Query: true})
		}
		later := submit(OpBase{Lane: 1})
		for !w.p.Settled(1) {
			w.p.Flush()
		}
		if *query < *earlier || *later > 3*maxOrderedQueries || planned != queries+4 {
			t.Errorf("of %d operations, the changes were number %d and %d, and the first query %d", planned, *earlier, *later, *query)
		}
	}
}
