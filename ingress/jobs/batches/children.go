package batches

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// childBatches returns the batches of a job with a parent, except those of the parent itself.
func (s *Set) childBatches(links jobs.Links) []jobs.Batch {
	return slices.DeleteFunc(slices.Clone(links.Batches), func(named jobs.Batch) bool {
		return s.hasParent(named.Name, links)
	})
}

// hasParent reports whether the parent of a job is a member of a batch. The owner has checked that it is running.
func (s *Set) hasParent(name jobs.Name, links jobs.Links) bool {
	if links.Parent == nil {
		return false
	}
	b, ok := s.readBatch(name)
	return ok && s.hasLink(b.id, Member, links.Parent.Seq)
}

// checkAdoption returns an error if a job's parent would exceed MaxHeld with the job's batches and that many others.
func (s *Set) checkAdoption(links jobs.Links, others int) *jsapi.Error {
	if links.Parent == nil || s.holdsWith(links.Parent.Seq, s.childBatches(links))+others <= MaxHeld {
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("job %d has reached the limit of %d batches of children: "+
		"put more children into each batch, or continue in a new job", links.Parent.Seq, MaxHeld))
}

// Adopt is called after the Add or Join of a job whose parent is running. It makes the parent hold the job's batches.
func (s *Set) Adopt(links jobs.Links) {
	if links.Parent == nil {
		return
	}
	for _, named := range s.childBatches(links) {
		s.addHold(links.Parent.Seq, named.Name, tieChildren|tieResults)
	}
}

// CancelChildren cancels the batches of a job's children and of its steps, and has Step do the same for their members.
// For a stored job it must be called before End. It returns the number of batches.
func (s *Set) CancelChildren(seq uint64) (batches int) {
	for _, t := range s.readTies(seq) {
		if _, ok := s.batchOf(t); ok && t.flags&tieChildren != 0 {
			s.CancelTree(t.name)
			batches++
		}
	}
	for _, b := range s.latestStep(seq) {
		s.CancelTree(b.name)
		batches++
	}
	return batches
}

// CancelTree is Cancel, and also cancels the descendants of the members.
func (s *Set) CancelTree(name jobs.Name) {
	if b, ok := s.readBatch(name); ok && b.flags&flagTree == 0 {
		s.closeBatch(&b)
		b.flags |= flagCancelled | flagTree
		s.putBatch(&b)
		s.addTask(task{kind: taskCancelTree, id: b.id})
	}
}

// latestStep returns the batches of a job's latest step that are not forgotten.
func (s *Set) latestStep(seq uint64) (batches []batch) {
	if s.steps == 0 {
		return nil
	}
	if w, _ := s.readWait(seq); w.flags&waitStep != 0 {
		for _, named := range w.batches {
			if b, ok := s.readBatch(named.Name); ok && s.hasLink(b.id, Waiter, seq) {
				batches = append(batches, b)
			}
		}
	}
	return batches
}
