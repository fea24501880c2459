package queue

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The counts above a list of dead letters read at most this much. --count reads everything.
const (
	summaryLetters = 10_000
	summaryBytes   = 64 << 20
)

const newestFirst = "newest"

// groupID is the value of --group.
type groupID string

// UnmarshalText implements encoding.TextUnmarshaler.
func (g *groupID) UnmarshalText(text []byte) error {
	if len(text) != jobclient.GroupIDLength || strings.Trim(string(text), "0123456789abcdef") != "" {
		return fmt.Errorf(`%.64q is not the ID of a group; give one from the column GROUP of "holdfast queue dead"`, text)
	}
	*g = groupID(text)
	return nil
}

// letterSearch selects dead letters.
type letterSearch struct {
	jobclient.Scan
	queue *jsapi.StreamConfig // nil if it was deleted
	match *natsclient.Match
	group groupID
	// whole reads all of each payload, and not only its start.
	whole bool
}

// run calls visit for each letter that it reads, until it returns false. job is nil if the letter does not match.
func (s letterSearch) run(ctx context.Context, c *client, visit func(m *jsapi.StoredMsg, job *jsapi.JobInfo) bool) error {
	now, reader := s.Stream.TimeStamp, c.Jobs
	if !s.whole {
		reader = reader.Previews()
	}
	if s.queue != nil {
		s.Labels, s.Tenant = jsapi.Labels(s.match.Labels), string(s.match.Tenant)
	}
	err := reader.ScanStream(ctx, s.Scan, func(m *jsapi.StoredMsg) bool {
		if s.NewestFirst && s.match.TooOld(m.Time, now) {
			return false
		}
		job := jobclient.DecodeDeadLetter(s.queue, m)
		if s.match.Selects(job, now) && jobclient.InGroup(string(s.group), job.Reason, natsclient.LastError(job).Text) {
			return visit(m, job)
		}
		return visit(m, nil)
	})
	return err
}

// Run shows the dead letters of a queue, also after the queue was deleted.
func (d *deadCmd) Run(p *natsclient.Process) error {
	return run(p, &d.Client, func(ctx context.Context, c *client) error {
		queue, letters, missing := c.lettersOf(ctx, d.Name)
		if queue != nil {
			s, err := c.summarize(ctx, queue, letters, nil)
			if err != nil {
				return err
			}
			if s.Jobs.Dead > 0 && s.Jobs.DeadWaitingFor != "" {
				line(c.Stderr, "Not shown: %s still in the queue: %s", count(s.Jobs.Dead, "dead job"), s.Jobs.DeadWaitingFor)
			}
		}
		if missing != nil {
			return missing
		}
		if len(d.Select.Seq) > 0 {
			return d.Select.showSequences(ctx, c, letters.Config.Name, "Dead letter")
		}
		scan := jobclient.Scan{Stream: letters, Filter: d.Select.Filter}
		search := letterSearch{Scan: scan, match: &d.Match, group: d.Group}
		if queue != nil {
			search.queue = &queue.Config
		}
		if !d.Count {
			return d.list(ctx, c, search)
		}
		counts, err := countReasons(ctx, c, search, math.MaxInt, math.MaxInt)
		if err != nil {
			return err
		}
		return c.Print(counts, func(w io.Writer) { counts.describe(w, d.Select.Limit) })
	})
}

// list prints a page of letters. The first page of text begins with their counts.
func (d *deadCmd) list(ctx context.Context, c *client, search letterSearch) (err error) {
	from := uint64(orZero(d.Select.From))
	var counts *reasonCounts
	if from == 0 && !c.Flags.JSON {
		counts, err = countReasons(ctx, c, search, summaryLetters, summaryBytes)
		if err != nil {
			return err
		}
	}
	// Scripts page with --from and --json, and rely on ascending sequences.
	newestByDefault := d.Order == "" && counts != nil
	search.NewestFirst = d.Order == newestFirst || newestByDefault
	continuation := "--from"
	if search.NewestFirst {
		search.To, continuation = from, "--order newest --from"
	} else {
		search.From = from
	}
	search.whole = c.Flags.JSON
	found, more := []*message{}, ""
	err = search.run(ctx, c, func(m *jsapi.StoredMsg, job *jsapi.JobInfo) bool {
		if job != nil && len(found) == d.Select.Limit {
			more = fmt.Sprint(continuation, " ", m.Sequence)
		} else if job != nil {
			found = append(found, newMessage(m))
		}
		return more == ""
	})
	if err != nil {
		return err
	}
	return c.Print(found, func(w io.Writer) {
		if counts != nil && counts.Total > 0 {
			counts.describe(w, d.Select.Limit)
			line(w, "")
		}
		d.Select.describe(w, "Dead letter", found, more)
	})
}

// reasonCounts is the result of dead --count.
type reasonCounts struct {
	Total int `json:"total"`
	// Groups joins errors that differ only in numbers, IDs and addresses, and Reasons counts each exact text. Both have the
	// largest count first.
	Groups  []jobclient.ErrorGroup `json:"groups"`
	Reasons []*reasonCount         `json:"reasons"`

	readOnly int // the letters that were read, if there are more
}

type reasonCount struct {
	Reason string `json:"reason"`
	Error  string `json:"error"`
	Count  int    `json:"count"`
}

// countReasons groups the newest letters of a search by reason and error.
func countReasons(ctx context.Context, c *client, search letterSearch, maxLetters, maxBytes int) (*reasonCounts, error) {
	counts, exact := &reasonCounts{Reasons: []*reasonCount{}}, make(map[reasonCount]*reasonCount)
	var groups jobclient.ErrorGroups
	letters, bytes := 0, 0
	search.NewestFirst = true
	err := search.run(ctx, c, func(m *jsapi.StoredMsg, job *jsapi.JobInfo) bool {
		if letters == maxLetters || bytes >= maxBytes {
			counts.readOnly = letters
			return false
		}
		letters, bytes = letters+1, bytes+len(m.Data)
		if job == nil {
			return true
		}
		key := reasonCount{Reason: job.Reason, Error: natsclient.LastError(job).Text}
		if exact[key] == nil {
			exact[key] = new(key)
			counts.Reasons = append(counts.Reasons, exact[key])
		}
		exact[key].Count++
		groups.Add(key.Reason, key.Error)
		counts.Total++
		return true
	})
	slices.SortStableFunc(counts.Reasons, func(a, b *reasonCount) int { return b.Count - a.Count })
	counts.Groups = groups.List()
	return counts, err
}

// describe writes the largest groups.
func (r *reasonCounts) describe(w io.Writer, rows int) {
	const errorLength = 100
	row, merged := "%[1]v\t%[2]s\t%[3]s", len(r.Groups) < len(r.Reasons)
	if merged { // a group has no exact text for --error
		row += "\t%[4]s"
	}
	line(w, row, "COUNT", "REASON", "ERROR", "GROUP")
	others := r.Total
	for _, g := range r.Groups[:min(rows, len(r.Groups))] {
		line(w, row, g.Count, g.Reason, shell.Dash(natsclient.Clip(g.Error, errorLength)), g.ID)
		others -= g.Count
	}
	if others > 0 {
		line(w, "%d\t\t(%s; --limit shows more)", others, count(uint64(len(r.Groups)-rows), "other error"))
	}
	if merged {
		line(w, "A * stands for values that differ. To list or redrive one group, give --group.")
	}
	if r.readOnly > 0 {
		line(w, "These counts cover the newest %d letters; --count reads all.", r.readOnly)
	}
}
