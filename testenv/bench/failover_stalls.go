package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/loopdisk"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// hangLimit is how long a hanging disk stays frozen if its node is not replaced as the leader.
const hangLimit = 30 * time.Second

// A stall is one kind of disk stall.
type stall struct {
	name, title string
	allDisks    bool
	length      time.Duration // 0: until the leader is replaced
}

// stalls returns the chosen kinds.
func (c *failoverConfig) stalls() []stall {
	return slices.DeleteFunc([]stall{
		{"leader-1.5s", "leader's disk, 1.5 s", false, 1500 * time.Millisecond},
		{"all-1.5s", "all disks, 1.5 s", true, 1500 * time.Millisecond},
		{"leader-5s", "leader's disk, 5 s", false, 5 * time.Second},
		{"all-5s", "all disks, 5 s", true, 5 * time.Second},
		{"leader-hang", "leader's disk hangs", false, 0},
	}, func(s stall) bool { return c.Stalls == 0 || !c.chosen(s.name) })
}

// stallSystems replaces JetStream's default by sync_interval always, which makes the same promise as Holdfast.
func (c *failoverConfig) stallSystems() []kind {
	var out []kind
	for _, k := range c.Systems {
		if k == streamDefault {
			k = streamAlways
		}
		if !slices.Contains(out, k) {
			out = append(out, k)
		}
	}
	return out
}

// A stallOutcome is what the publishers saw during one stall.
type stallOutcome struct {
	pause     time.Duration
	failures  map[string]int // failed publishes by error
	newLeader bool
	replaced  float64 // seconds until another node led in place of a hanging one; +Inf if none did
}

func (o stallOutcome) failed() (n int) {
	for _, count := range o.failures {
		n += count
	}
	return n
}

// stallTable measures the disk stalls. If this process cannot freeze disks, the text says so instead.
func stallTable(ctx context.Context, c *failoverConfig, l *launcher, dir string, log io.Writer) (string, error) {
	if len(c.stalls()) == 0 {
		return "", nil
	}
	if reason := loopdisk.Check(ctx, dir); reason != nil {
		return fmt.Sprintf("The disk stalls did NOT RUN: %v.\n", reason), nil
	}
	results := table{head: []string{
		"Disk stall", "System", "Count", "Publisher pause", "Failed publishes", "Leader changes", "Leader replaced after",
	}}
	var failed error
	for _, k := range c.stallSystems() {
		s, err := l.launchOnDisks(ctx, k, filepath.Join(dir, "stalls-"+string(k)))
		if err == nil {
			err = runStalls(ctx, &trial{kind: k, system: s}, c, &results, log)
			if err != nil {
				err = fmt.Errorf("%s: %w\n%s", k.title(), err, s.logs())
			}
			err = errors.Join(err, s.stop())
		}
		failed = errors.Join(failed, err)
	}
	rank := func(row []string) int {
		return slices.IndexFunc(c.stalls(), func(s stall) bool { return s.title == row[0] })
	}
	slices.SortStableFunc(results.rows, func(a, b []string) int { return rank(a) - rank(b) })
	return results.String(), failed
}

// runStalls adds a row to results for each kind of stall that it completes.
func runStalls(ctx context.Context, t *trial, c *failoverConfig, results *table, log io.Writer) error {
	defer t.close()
	if err := t.createQueue(ctx); err != nil {
		return err
	}
	for _, s := range c.stalls() {
		var outcomes []stallOutcome
		for i := range c.Stalls {
			o, err := t.stall(ctx, s)
			if err != nil {
				return fmt.Errorf("%s %d: %w", s.title, i+1, err)
			}
			_, _ = fmt.Fprintf(log, "%s, %s %d/%d: publishers paused %.2f s, new leader %t, %d publishes failed %v\n",
				t.kind.title(), s.title, i+1, c.Stalls, o.pause.Seconds(), o.newLeader, o.failed(), o.failures)
			outcomes = append(outcomes, o)
		}
		results.add(s.row(t.kind, outcomes)...)
	}
	return nil
}

func (s stall) row(k kind, outcomes []stallOutcome) []string {
	var pauses, failures, replacements []float64
	changes := 0
	for _, o := range outcomes {
		pauses, failures = append(pauses, o.pause.Seconds()), append(failures, float64(o.failed()))
		replacements = append(replacements, o.replaced)
		if o.newLeader {
			changes++
		}
	}
	replaced := none
	switch {
	case s.length > 0:
	case slices.Contains(replacements, math.Inf(1)):
		replaced = fmt.Sprintf("**not within %.0f s**", hangLimit.Seconds())
	default:
		replaced = longest(replacements)
	}
	f := spreadOf(failures)
	return []string{
		s.title, k.title(), strconv.Itoa(len(outcomes)), longest(pauses),
		fmt.Sprintf("**%.0f** (%.0f)", f.max, f.median), strconv.Itoa(changes), replaced,
	}
}

// stall freezes disks once under a steady load, and waits for the reply to every publish.
func (t *trial) stall(ctx context.Context, s stall) (o stallOutcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	before, err := t.leader(ctx, time.Now())
	if err != nil {
		return o, err
	}
	load, err := startSteadyLoad(ctx, t.system.members)
	if err != nil {
		return o, err
	}
	defer load.stop()
	if err := load.waitCalm(ctx); err != nil {
		return o, err
	}
	disks := t.system.disks
	if !s.allDisks {
		disks = disks[before : before+1]
	}
	began := time.Now()
	if s.length > 0 {
		err = freezeFor(ctx, disks, s.length)
	} else {
		err = loopdisk.Freeze(disks, func() error {
			o.replaced = t.awaitReplacement(ctx, before, load)
			return ctx.Err()
		})
	}
	if err := errors.Join(err, load.waitCalm(ctx)); err != nil {
		return o, err
	}
	load.stop()
	o.pause, o.failures = load.longestPause(began), load.failures
	after, err := t.leader(ctx, began)
	o.newLeader = after != before || (s.length == 0 && !math.IsInf(o.replaced, 1))
	return o, err
}

// awaitReplacement returns the seconds until a node other than old leads the stream, or +Inf. It also waits for the
// publishers to resume, so that their pause is the one with the disk still frozen. hangLimit bounds both waits.
func (t *trial) awaitReplacement(ctx context.Context, old int, load *steadyLoad) float64 {
	ctx, cancel := context.WithTimeout(ctx, hangLimit)
	defer cancel()
	began := time.Now()
	healthy := load.publishers[(old+1)%failoverNodes].js
	if process.Until(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, calmAfter)
		defer cancel()
		s, err := healthy.Stream(ctx, failoverStream)
		if err != nil {
			return err
		}
		if c := s.CachedInfo().Cluster; c == nil || c.Leader == "" || c.Leader == t.system.members[old].name {
			return errors.New("no other node leads")
		}
		return nil
	}) != nil {
		return math.Inf(1)
	}
	took := time.Since(began)
	_ = load.waitCalm(ctx) // publishers that do not resume show as a long pause
	return took.Seconds()
}
