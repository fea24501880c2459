package batches

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A Preview admits jobs that will be stored together: each sees the batches as the earlier ones will leave them. It
// writes no row, and is valid until its Set changes.
type Preview struct {
	set     *Set
	flags   map[jobs.Name]uint64 // of the batches that the admitted jobs name
	created uint64
	placed  map[batchPosition]bool
}

type batchPosition struct {
	name     jobs.Name
	position uint64
}

// Preview returns a Preview without jobs.
func (s *Set) Preview() *Preview {
	return &Preview{set: s, flags: make(map[jobs.Name]uint64), placed: make(map[batchPosition]bool)}
}

// Admit returns an error if the batches of a new job do not allow it to be stored.
func (s *Set) Admit(links jobs.Links) *jsapi.Error { return (&Preview{set: s}).checkLinks(links) }

// HasAny reports whether any of the batches exists.
func (s *Set) HasAny(batches []jobs.Batch) bool {
	return slices.ContainsFunc(batches, func(named jobs.Batch) bool {
		_, exists := s.readBatch(named.Name)
		return exists
	})
}

// Admit is Set.Admit for the job that follows those admitted so far.
func (p *Preview) Admit(links jobs.Links) *jsapi.Error {
	if err := p.checkLinks(links); err != nil {
		return err
	}
	p.addFlag(links.Batches, flagJoined)
	p.addFlag(links.After, flagClosed)
	if links.Positioned {
		p.placed[batchPosition{links.Batches[0].Name, links.Position}] = true
	}
	return nil
}

func (p *Preview) addFlag(batches []jobs.Batch, flag uint64) {
	for _, named := range batches {
		flags, ok := p.flagsOf(named.Name)
		p.flags[named.Name] = flags | flag
		if !ok {
			p.created++
		}
	}
}

func (p *Preview) flagsOf(name jobs.Name) (flags uint64, exists bool) {
	if flags, ok := p.flags[name]; ok {
		return flags, true
	}
	b, ok := p.set.readBatch(name)
	if b.pending+b.done+b.failed+b.rejected > 0 {
		b.flags |= flagJoined
	}
	return b.flags, ok
}

func (p *Preview) checkLinks(links jobs.Links) *jsapi.Error {
	if links.Positioned && (p.placed[batchPosition{links.Batches[0].Name, links.Position}] || p.set.At(links) != 0) {
		// Only an atomic publish gets here. Any other was already found to be a duplicate.
		return jsapi.WithText(jsapi.CodeAtomicPublishContainsDuplicateMessage,
			fmt.Sprintf("position %d of batch %q is taken", links.Position, links.Batches[0].Text))
	}
	if err := p.set.checkAdoption(links, int(p.created)); err != nil {
		return err
	}
	before := p.set.batches + p.created
	count := before
	for _, named := range links.Batches {
		switch flags, ok := p.flagsOf(named.Name); {
		case !ok:
			count++
		case flags&flagCancelled != 0:
			return badRequest("batch %q was cancelled and takes no more members: use a new name", named.Text)
		case flags&flagClosed != 0 && !p.set.hasParent(named.Name, links):
			return badRequest("batch %q is closed, because a job has waited for it: publish all members before the "+
				"first waiter, and use new names for each run", named.Text)
		}
	}
	for _, named := range links.After {
		switch flags, ok := p.flagsOf(named.Name); {
		case !containsBatch(links.Empty, named.Name):
			if !ok {
				return badRequest("%s names the unknown batch %q: publish its members first, in the same queue and tenant",
					jsapi.HdrJobAfter, named.Text)
			}
		case flags&flagJoined != 0:
			return badRequest("batch %q has members: remove it from %s, or use a new name", named.Text, jsapi.HdrJobEmpty)
		case !ok:
			count++
		}
	}
	if count > before && count > uint64(p.set.Max) {
		return jsapi.ErrStoreFailed(fmt.Sprintf("maximum batches exceeded: the queue has %d; raise its %s or lower its %s",
			before, jsapi.MetaMaxBatches, jsapi.MetaBatchKeep))
	}
	return nil
}

func badRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}
