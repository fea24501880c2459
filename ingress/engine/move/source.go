package move

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// rowsPerPage and changesPerPage bound a step, in bytes. The other streams of the target wait for its envelope, so
	// larger pages raise their latency. The cost is that a move stays below its rate where commits are slow.
	rowsPerPage, changesPerPage = 128 << 10, 1 << 20
	// yieldRate limits the rows, in bytes per second, while an archiver is behind. They would otherwise outrun it. The move
	// still ends if the archiver never catches up.
	yieldRate = 1 << 20
	// maxUnsent is how many bytes of changes may wait before the move is aborted.
	maxUnsent = 64 << 20
	// pollEvery is how often changes are sent while the rate allows no rows, and a busy stream is tried again.
	pollEvery = 20 * time.Millisecond
	// quietFor is how long the source may send nothing.
	quietFor = time.Second
	// catchUpFor is how long after the last row the source tries to reach a moment for the switch.
	catchUpFor = time.Minute
	// idLength is the number of characters in the ID of a move.
	idLength = 16
)

// outgoing is a move from this group. It belongs to the goroutine of Run.
type outgoing struct {
	Streams
	m      *Mover
	status record.MoveStatus
	log    *zap.Logger
	// exists holds while the move has not been aborted.
	exists record.MetaCond
	// known are the streams of the group when the move began, and units the names of the moving units.
	known map[record.StreamID]bool
	units []string

	rows  record.RowCopy
	steps uint64

	// How far the switch has come.
	frozenAt         time.Time
	sealed, proposed bool
}

// Start picks streams for a request and begins to move them. It returns nil if none qualifies.
func (m *Mover) Start(ctx context.Context, req *record.MoveRequest) (*record.MoveRow, error) {
	for _, row := range m.moveRows() {
		for _, group := range []uint32{req.From, req.To} {
			if row.From == group || row.To == group {
				return nil, errInMove(group)
			}
		}
	}
	started := make(chan *record.MoveRow, 1)
	err := m.begin(ctx, func(ctx context.Context, begun chan<- error) {
		o, err := m.prepare(req)
		if o == nil {
			started <- nil
			begun <- err
			return
		}
		started <- new(o.status.MoveRow)
		o.run(ctx, begun)
	})
	if err != nil {
		return nil, err
	}
	return <-started, nil
}

// prepare returns the move for a request, or nil.
func (m *Mover) prepare(req *record.MoveRequest) (*outgoing, error) {
	if req.To == m.cfg.Group {
		return nil, fmt.Errorf("group %d is both the source and the target", req.To)
	}
	if err := m.checkReady(); err != nil {
		return nil, err
	}
	if _, err := m.checkOpen(req.To); err != nil {
		return nil, err
	}
	units, err := m.readUnits()
	if err != nil {
		return nil, fmt.Errorf("reading the streams of group %d: %w", m.cfg.Group, err)
	}
	now := m.cfg.Leader.Term.Now()
	picked, err := pick(units, req, now)
	if err != nil || len(picked.units) == 0 {
		return nil, err
	}
	o := &outgoing{m: m, known: make(map[record.StreamID]bool)}
	o.Move, o.Account = strings.ToLower(rand.Text()[:idLength]), picked.units[0].account
	row := record.MoveRow{ID: o.Move, From: m.cfg.Group, To: req.To, Account: o.Account, Load: picked.load, Began: now}
	for _, u := range units {
		for i := range u.rows {
			o.known[u.rows[i].ID] = true
		}
	}
	for _, u := range picked.units {
		o.units = append(o.units, u.name)
		for i := range u.rows {
			o.List, row.Streams = append(o.List, Stream{u.rows[i].ID, u.rows[i].Name}), append(row.Streams, u.rows[i].Name)
		}
	}
	o.status = record.MoveStatus{MoveRow: row, Phase: record.MoveCopying}
	o.log = m.cfg.Leader.Log.With(zap.String("move", o.Move), zap.Uint32("to", req.To),
		zap.String("account", o.Account), zap.Strings("streams", row.Streams))
	return o, nil
}

// checkOpen returns the conditions on group 0 under which a group takes streams.
func (m *Mover) checkOpen(group uint32) ([]record.MetaCond, error) {
	layout := m.cfg.Layout()
	if !slices.Contains(layout.Open, group) {
		return nil, fmt.Errorf("group %d does not exist or takes no streams; these do: %v", group, layout.Open)
	}
	if open, placed := layout.OpenWhile[group]; placed {
		return []record.MetaCond{open}, nil
	}
	return nil, nil
}

// checkOwner returns an error unless the directory shows the streams as live in a group.
func (m *Mover) checkOwner(s *Streams, group uint32) error {
	for _, st := range s.List {
		row, _ := m.cfg.Dir.Row(s.Account, st.Name)
		if row.ID != st.ID || row.Group != group || row.Phase != record.StreamLive {
			return fmt.Errorf("stream %q has been deleted or has left group %d", st.Name, group)
		}
	}
	return nil
}

// run is the source's part of a move.
func (o *outgoing) run(ctx context.Context, begun chan<- error) {
	o.m.report(&o.status)
	err := o.begin(ctx)
	if err != nil {
		_ = o.m.deleteRow(ctx, o.Move) // if this fails, Run finds the row
		begun <- err
		return
	}
	begun <- nil
	o.log.Info("moving streams to another group", zap.Uint64("bytes", o.status.Load.Bytes))
	o.rows = o.m.cfg.Store.CopyRows(o.IDs(), maxUnsent)
	err = o.copyRows(ctx)
	if err == nil {
		err = o.switchOver(ctx)
	}
	o.rows.Close()
	o.finish(ctx, err)
}

// begin records the move, and has the target prepare for it.
func (o *outgoing) begin(ctx context.Context) error {
	exists, err := o.m.writeRow(ctx, &o.status.MoveRow)
	if err != nil {
		return err
	}
	o.exists = exists
	return o.m.call(ctx, o.status.To, &step{Kind: stepBegin, Streams: o.Streams})
}

var errAborted = errors.New("the move was aborted by another leader")

// copyRows sends the rows at the configured rate, and the changes as they come.
func (o *outgoing) copyRows(ctx context.Context) error {
	rate, limit := o.m.cfg.MoveRate, rowsPerPage
	if rate > 0 {
		limit = int(min(rowsPerPage, rate/10+1))
	}
	var due, sent time.Time
	for read, more := 0, true; more; {
		page, _, err := o.rows.Changes(changesPerPage)
		if now := time.Now(); err == nil && !now.Before(due) {
			var rows []byte
			rows, more, err = o.rows.Next(limit)
			page, read = append(page, rows...), read+len(rows)
			o.status.Percent = int(min(99, 100*uint64(read)/max(o.status.Load.Bytes, 1)))
			due = now.Add(o.m.timeFor(len(rows)))
		}
		if err == nil && (len(page) > 0 || time.Since(sent) >= quietFor) {
			err, sent = o.sendRows(ctx, stepRows, page), time.Now()
		}
		if err != nil {
			return err
		}
		if len(page) < changesPerPage && !scope.Sleep(ctx, min(time.Until(due), pollEvery)) {
			return ctx.Err()
		}
	}
	return nil
}

// timeFor returns how long the copy of so many bytes of rows must take.
func (m *Mover) timeFor(bytes int) time.Duration {
	rate := m.cfg.MoveRate
	if (rate == 0 || rate > yieldRate) && m.cfg.ArchiverBehind() {
		rate = yieldRate
	}
	if rate == 0 {
		return 0
	}
	return time.Duration(int64(bytes) * int64(time.Second) / rate)
}

// sendRows has the target commit a page.
func (o *outgoing) sendRows(ctx context.Context, kind stepKind, page []byte) error {
	if row, _ := o.m.cfg.Meta.Get(o.exists.Key); row.Version != o.exists.Version {
		return errAborted
	}
	if err := o.m.checkOwner(&o.Streams, o.m.cfg.Group); err != nil {
		return err
	}
	o.steps++
	s := &step{Kind: kind, Streams: Streams{Move: o.Move}, Number: o.steps, Rows: page}
	if err := o.m.call(ctx, o.status.To, s); err != nil {
		return err
	}
	o.status.Copied += uint64(len(page))
	o.m.report(&o.status)
	return nil
}
