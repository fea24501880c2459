package jobqueue

// An erasedSelections identifies a complete pass of EraseSelections. Another one finds nothing until a removal is added.
type erasedSelections struct {
	tenant string
	last   uint64
}

// EraseSelections implements control.Removals. The labels that a removal has selected are data of its tenant. The selection
// is no longer needed either, because the erasure leaves none of that tenant's jobs for an undo.
func (r *removals) EraseSelections(tenant string, from uint64) (next uint64) {
	pass := erasedSelections{tenant, r.store.Last}
	if r.erased == pass {
		return 0
	}
	from = max(from, r.store.Deleted+1)
	for number := from; number <= r.store.Last; number++ {
		if number == from+removalStep {
			return number
		}
		found := r.store.Get(number)
		if found != nil && found.Selection != nil && found.Selection.Labels != "" && found.Selection.Tenant == tenant {
			r.store.Edit(number).Selection = nil
		}
	}
	r.erased = pass
	return 0
}
