package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// logCallTimeout bounds the wait for one holder's page of the log.
const logCallTimeout = 3 * time.Second

// ReadLog returns an encoded page of a group's log, from the leader or else from any holder that still has it. The page
// reports a break only if no holder that replies can continue the log.
func (s *Source) ReadLog(ctx context.Context, r *shipping.Request) ([]byte, error) {
	payload, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	leader, _ := s.view.Leader(r.Group)
	others := slices.DeleteFunc(s.holdersOf(r.Group), func(node string) bool { return node == leader })
	var broken []byte
	var failure error
	for _, node := range append([]string{leader}, others...) {
		if node == "" {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, logCallTimeout)
		reply, err := s.host.Transport().Call(limited, node, r.Group, cluster.CallArchive, payload)
		cancel()
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		if page, err := shipping.DecodePage(reply); err != nil || page.Break == "" {
			return reply, err
		}
		broken = reply
	}
	if broken != nil {
		return broken, ctx.Err()
	}
	return nil, fmt.Errorf("group %d: %w", r.Group, cmp.Or(failure, errNoHolder))
}

// RecordProgress makes every replica keep the log that follows an archiver's position.
func (s *Source) RecordProgress(ctx context.Context, p *shipping.Progress) error {
	if p == nil || len(p.Archiver) != shipping.IDLength || strings.Trim(p.Archiver, "0123456789abcdef") != "" {
		return fmt.Errorf("the request needs a progress with an ID of %d hexadecimal digits", shipping.IDLength)
	}
	return s.host.RecordArchiver(ctx, p.Archiver, replication.ArchiverRow{Stored: p.Stored, Behind: p.Behind})
}

// onArchiveCall serves cluster.CallArchive.
func (h *holder) onArchiveCall(ctx context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
	g := h.view.Host.Group(group)
	if g == nil {
		return nil, record.ErrNotFound
	}
	if len(payload) == 0 {
		return replyPosition(ctx, g)
	}
	var r shipping.Request
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, fmt.Errorf("%w: %w", record.ErrFormat, err)
	}
	// A follower that lags may still have the entries that its leader has truncated.
	r.Through = min(r.Through, max(g.Reader().Applied().Index, r.After.Index+1))
	page, err := readLogPage(g, &r)
	if err != nil {
		return nil, err
	}
	return page.Encode()
}

// readLogPage compares the entry r.After, and returns those that follow it.
func readLogPage(g *replication.Group, r *shipping.Request) (*shipping.Page, error) {
	page := &shipping.Page{Last: r.After}
	for index := max(r.After.Index, 1); index <= r.Through && len(page.Entries) < pageBytes; index++ {
		e, err := g.AppliedEntry(index)
		truncated := errors.Is(err, seglog.ErrNotFound)
		switch {
		case truncated && r.After.Index == r.Through: // a replica that was sent a snapshot, and has been idle since
			return page, nil
		case truncated:
			return &shipping.Page{Break: fmt.Sprintf("the cluster no longer has entry %d", index)}, nil
		case errors.Is(err, seglog.ErrDamaged):
			return &shipping.Page{Break: fmt.Sprintf("entry %d is corrupt in the cluster", index)}, nil
		case err != nil:
			return nil, err
		}
		page.Last = shipping.MarkOf(&e)
		if index > r.After.Index {
			page.Entries = shipping.AppendEntry(page.Entries, &e)
		} else if r.After.Term != 0 && (page.Last.Term != r.After.Term || page.Last.Checksum != r.After.Checksum) {
			return &shipping.Page{Break: fmt.Sprintf("entry %d of the cluster differs from the archived one", index)}, nil
		}
	}
	return page, nil
}

// WriteBase writes every row of a group, including those of moves, and its position. A backup cannot take its place,
// because that renumbers the groups and has no fences.
func (s *Source) WriteBase(ctx context.Context, group uint32, w io.Writer) error {
	opening, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c, err := s.takeCheckpoint(opening, checkpoint{group: group, isBase: true}, cancel)
	if err != nil {
		return fmt.Errorf("group %d: %w", group, err)
	}
	defer c.release(ctx)
	if err := c.callWithRetries(opening, request{Op: opExport}, nil); err != nil {
		return err
	}
	field, err := shipping.AppendJSON(nil, c.head)
	if err == nil {
		_, err = w.Write(field)
	}
	for ended := false; !ended && err == nil; c.page++ {
		var page []byte
		if err := c.callWithRetries(opening, request{Op: opRead, Page: c.page}, &page); err != nil {
			return err
		}
		field, ended = codec.AppendField(field[:0], page), len(page) == 0
		_, err = w.Write(field)
	}
	return err
}

func baseHeadOf(a *storage.Applied) shipping.BaseHead {
	return shipping.BaseHead{
		RowFormat: storage.FormatVersion, Index: a.Index, Term: a.Term, Fence: shipping.FenceOf(a.Fence), Time: a.Time,
		ConfIndex: a.ConfIndex, Conf: a.Conf,
	}
}
