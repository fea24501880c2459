package directory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/subjecttree"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Every change of the streams of an account replaces the account's row, so two that are
// made at once would refuse each other, and of many only one a round would succeed.
// Changes of one account that wait are written together instead.

// Bounds of the changes that are written together: their names have to leave room in the
// journal, and a failed write costs all of them another round.
const (
	maxEdits     = 64
	maxEditNames = journalBytes / 4
	maxEditBytes = 256 << 10
	editTimeout  = 5 * time.Second
)

// MaxRowBytes bounds the row of a stream while it carries a configuration. A write of group 0 takes 1 MiB.
const MaxRowBytes = 1000 << 10

// editQueue lines up changes. The first one that waits writes, with itself as many others
// as go together, and then hands over to the next.
type editQueue struct {
	mu      sync.Mutex
	waiting []*edit
	writing bool
}

// edit is a change of one row.
type edit struct {
	row record.StreamRow // what it is about: account and name, and id unless it makes the row
	// change returns what becomes of the row, nil if it goes; nil = row is made.
	change func(*record.StreamRow) (*record.StreamRow, error)
	// alone: change looks at other rows, too.
	alone bool
	// partner is the name of a stream whose group a new row takes, if it exists.
	partner string
	bytes   int // size of row, as an estimate of what is written

	next *record.StreamRow // what it came to, in the batch being written
	turn chan struct{}     // closed when it has to write
	done chan error        // of capacity one
}

// Reserve creates a row in phase creating, giving it an id. It returns
// ErrNameTaken, ErrGroupClosed, the Gate's error, or 10065 when subjects overlap another stream's.
// If partner names a stream of the account, the row takes that stream's group. Of two streams that are reserved at once
// and name each other, one sees the other.
func (d *Directory) Reserve(ctx context.Context, row record.StreamRow, partner string) error {
	return d.edit(ctx, &edit{row: row, partner: partner})
}

// Change rewrites the row of a stream, as long as it is the row of this id. A nil
// result of f removes it; an error of f ends the change. f may be called more than once.
func (d *Directory) Change(
	ctx context.Context, row record.StreamRow, f func(*record.StreamRow) (*record.StreamRow, error),
) error {
	return d.edit(ctx, &edit{row: row, change: f})
}

// ChangeAlone is change for an f that looks at other rows: nothing else changes with it.
// The result must pass the Gate.
func (d *Directory) ChangeAlone(
	ctx context.Context, row record.StreamRow, f func(*record.StreamRow) (*record.StreamRow, error),
) error {
	return d.edit(ctx, &edit{row: row, change: f, alone: true})
}

func (d *Directory) edit(ctx context.Context, e *edit) error {
	e.turn, e.done = make(chan struct{}), make(chan error, 1)
	e.bytes = len(jsapi.MustMarshal(&e.row))
	q := &d.edits
	q.mu.Lock()
	q.waiting = append(q.waiting, e)
	if !q.writing {
		q.writing = true
		close(e.turn)
	}
	q.mu.Unlock()
	select {
	case err := <-e.done:
		return err
	case <-e.turn:
		d.writeNext(ctx)
		return <-e.done
	case <-ctx.Done():
	}
	q.mu.Lock()
	mine := false
	select {
	case <-e.turn:
		mine = true // the others wait for it
	default:
		q.waiting = slices.DeleteFunc(q.waiting, func(o *edit) bool { return o == e })
	}
	q.mu.Unlock()
	if mine {
		d.writeNext(ctx)
		return <-e.done
	}
	select {
	case err := <-e.done:
		return err
	default:
		return ctx.Err() // the outcome of what is being written is not known
	}
}

// writeNext writes the edit whose turn it is and those that go with it.
func (d *Directory) writeNext(ctx context.Context) {
	q := &d.edits
	q.mu.Lock()
	batch, rest := together(q.waiting)
	q.waiting = rest
	q.mu.Unlock()
	d.write(ctx, batch)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writing = len(q.waiting) > 0
	if q.writing {
		close(q.waiting[0].turn)
	}
}

// together splits off the edits that are written with the first one: those of its account,
// each of another name. A new row waits for an earlier edit of its partner, whose group it has to read.
func together(waiting []*edit) (batch, rest []*edit) {
	first := waiting[0]
	if first.alone {
		return waiting[:1:1], waiting[1:]
	}
	names, size, bytes := make(map[string]bool), 0, 0
	for _, e := range waiting {
		withinLimits := len(batch) < maxEdits && size+len(e.row.Name) <= maxEditNames && bytes+e.bytes <= maxEditBytes
		fits := withinLimits ||
			len(batch) == 0
		if !fits || e.alone || names[e.row.Name] || names[e.partner] || e.row.Account != first.row.Account {
			rest = append(rest, e)
			names[e.row.Name] = names[e.row.Name] || e.row.Account == first.row.Account // later ones stay behind it
			continue
		}
		names[e.row.Name] = true
		size, bytes = size+len(e.row.Name), bytes+e.bytes
		batch = append(batch, e)
	}
	return batch, rest
}

// write writes edits of one account until no other node was faster, and tells each what
// became of it.
func (d *Directory) write(ctx context.Context, batch []*edit) {
	// The time of others does not end with that of the one who writes; its scope does.
	write, cancel := context.WithTimeout(context.WithoutCancel(ctx), editTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})
	defer stop()
	for len(batch) > 0 {
		entry, left, err := d.plan(write, batch)
		batch = left
		if err == nil && len(left) > 0 {
			err = d.meta.Write(write, entry.conds, entry.writes)
		}
		if errors.Is(err, record.ErrConflict) && write.Err() == nil {
			continue
		}
		for _, e := range batch {
			e.done <- err
		}
		return
	}
}

// metaEntry is a conditional write of rows.
type metaEntry struct {
	conds  []record.MetaCond
	writes []record.MetaWrite
}

func (e *metaEntry) put(key string, version uint64, value []byte) {
	e.conds = append(e.conds, record.MetaCond{Key: key, Version: version})
	e.writes = append(e.writes, record.MetaWrite{Key: key, Value: value})
}

// plan judges edits on the rows as they are, answers those that fail, and returns what
// writes the rest.
func (d *Directory) plan(ctx context.Context, batch []*edit) (entry metaEntry, left []*edit, err error) {
	account := batch[0].row.Account
	lock, _ := d.meta.Get(accountKey(account))
	ids, _ := d.meta.Get(idKey)
	last := uint64(0)
	if len(ids.Value) > 0 {
		last, err = strconv.ParseUint(string(ids.Value), 10, 32)
		if err != nil {
			return entry, batch, fmt.Errorf("row %s: %w", idKey, err)
		}
	}
	var made subjecttree.Tree[string] // subjects of the rows that are made here
	var names []string
	changes := readJournal(lock)
	first, gate := last, d.gate(ctx, account)
	for _, e := range batch {
		if closed := d.requireOpen(e, &entry); closed != nil {
			e.done <- closed
			continue
		}
		version, fail := d.judge(e, &lock, &made, gate, last+1)
		var value []byte
		if fail == nil && e.next != nil {
			value, fail = encodeRow(e.next)
		}
		if fail != nil {
			e.done <- fail
			continue
		}
		if e.change == nil {
			last++
			made.Add(e.row.Name, e.row.Subjects)
		}
		if e.next == nil {
			removed, _ := d.Row(account, e.row.Name)
			changes = changes.withDeletion(&removed)
		}
		entry.put(streamKey(account, e.row.Name), version, value)
		names, left = append(names, e.row.Name), append(left, e)
	}
	entry.put(accountKey(account), lock.Version, jsapi.MustMarshal(changes.with(names...)))
	if last != first || batch[0].alone {
		entry.put(idKey, ids.Version, strconv.AppendUint(nil, last, 10))
	}
	return entry, left, nil
}

// encodeRow rejects a create or update whose row would not fit into a write.
func encodeRow(row *record.StreamRow) ([]byte, error) {
	value := jsapi.MustMarshal(row)
	if len(value) > MaxRowBytes && row.Request != nil && len(row.Request.Body) > 0 {
		return nil, jsapi.ErrInvalidConfig(fmt.Sprintf("stream configuration and subjects take %d bytes in the stream "+
			"directory, more than the limit of %d; use wildcards or less metadata", len(value), MaxRowBytes))
	}
	return value, nil
}

// judge says what becomes of the row of an edit, which is at the version returned. made
// are the subjects of the rows that are made with it, id the one that a new row gets.
func (d *Directory) judge(
	e *edit, lock *record.MetaRow, made *subjecttree.Tree[string], gate *lazyGate, id uint64,
) (version uint64, err error) {
	now, version := d.Row(e.row.Account, e.row.Name)
	if e.change != nil {
		if version == 0 || now.ID != e.row.ID {
			return 0, fmt.Errorf("stream %s: %w", e.row.Name, record.ErrNotFound)
		}
		e.next, err = e.change(&now)
		if err == nil && e.alone && e.next != nil {
			err = gate.check(e.next)
		}
		return version, err
	}
	if version != 0 {
		return 0, ErrNameTaken
	}
	row := e.row
	row.ID, row.Phase = record.StreamID(id), record.StreamCreating
	row.Group = d.groupOf(e)
	if err := gate.check(&row); err != nil {
		return 0, err
	}
	if other := d.overlapAt(lock, &e.row); other != "" {
		return 0, jsapi.ErrSubjectOverlap(other)
	}
	for _, s := range e.row.Subjects {
		if other, found := made.Overlap(s, e.row.Name); found {
			return 0, jsapi.ErrSubjectOverlap(other)
		}
	}
	gate.add(&row)
	e.next = &row
	return 0, nil
}

// groupOf returns the group of the row that an edit makes.
func (d *Directory) groupOf(e *edit) uint32 {
	if e.partner != "" {
		if partner, _ := d.Row(e.row.Account, e.partner); partner.Group != 0 {
			return partner.Group
		}
	}
	return e.row.Group
}
