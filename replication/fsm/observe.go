package fsm

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// observers are the functions that wait for a write of meta rows, by its proposal ID.
type observers struct {
	mu      sync.Mutex // held while one of them runs
	waiting map[record.ProposalID]func(*storage.Store)
}

// Observe calls observe once, when the store has the write of meta rows with this ID and no later entry. observe runs on
// Raft's goroutine and must not block. Once cancel has returned, observe has either finished or will never run.
func (f *Machine) Observe(id record.ProposalID, observe func(*storage.Store)) (cancel func()) {
	o := &f.observers
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.waiting == nil {
		o.waiting = make(map[record.ProposalID]func(*storage.Store))
	}
	o.waiting[id] = observe
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.waiting, id)
	}
}

// firstObserved returns the number of entries up to and including the first that has an observer, and its ID. Without
// such an entry, it returns the number of all entries and nil.
func (o *observers) firstObserved(logs []*raft.Log) (count int, id *record.ProposalID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.waiting) == 0 {
		return len(logs), nil
	}
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if m, err := command.ParseMetaBatch(l.Data); err == nil && o.waiting[m.Proposal] != nil {
			return i + 1, &m.Proposal
		}
	}
	return len(logs), nil
}

func (o *observers) notify(id record.ProposalID, store *storage.Store) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if observe := o.waiting[id]; observe != nil {
		delete(o.waiting, id)
		observe(store)
	}
}
