package directory

import (
	"context"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// A Gate checks the creates and updates of one account that are written together.
type Gate interface {
	// Check returns an error if the request that a new or changed row carries must be rejected.
	Check(row *record.StreamRow) error
	// Add counts a row that will be written.
	Add(row *record.StreamRow)
}

// Admission returns the Gate for one attempt to write, or nil if the account has no quotas. The write succeeds only
// if no other create or update, of any account, was written since before the call. All edits wait for it.
type Admission func(ctx context.Context, account string) (Gate, error)

// SetAdmission makes Reserve and ChangeAlone pass a Gate. It must be called before the first edit.
func (d *Directory) SetAdmission(f Admission) { d.admission = f }

// Load returns the number of an account's streams in any phase, and the rows of all accounts that carry a request.
func (d *Directory) Load(account string) (streams int, pending []record.StreamRow) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refresh()
	if a := d.mu.accounts[account]; a != nil {
		streams = len(a.rows)
	}
	for key := range d.mu.pending {
		pending = append(pending, d.mu.accounts[key.Account].rows[key.Name].row)
	}
	return streams, pending
}

// lazyGate asks for the Gate when the first edit needs it.
type lazyGate struct {
	open func() (Gate, error) // nil once called, or without an Admission
	gate Gate
	err  error
}

func (d *Directory) gate(ctx context.Context, account string) *lazyGate {
	if d.admission == nil {
		return &lazyGate{}
	}
	return &lazyGate{open: func() (Gate, error) { return d.admission(ctx, account) }}
}

func (g *lazyGate) check(row *record.StreamRow) error {
	if g.open != nil {
		g.gate, g.err = g.open()
		g.open = nil
	}
	if g.gate == nil {
		return g.err
	}
	return g.gate.Check(row)
}

func (g *lazyGate) add(row *record.StreamRow) {
	if g.gate != nil {
		g.gate.Add(row)
	}
}
