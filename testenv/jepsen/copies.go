package jepsen

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

const (
	// moveEvery is the pause between two stream moves, and moveTimeout how long one may take.
	moveEvery   = 500 * time.Millisecond
	moveTimeout = 20 * time.Second

	idlePrefix = "IDLE"
)

func (c *Config) validateCopies() error {
	scaling := scalingFaults()
	for _, name := range c.Nemeses {
		if _, scales := scaling[baseOf(name)]; scales != (c.Copies > 0) {
			return fmt.Errorf("nemesis %s: a run with --copies takes only %v, and no other run takes those",
				name, sortedNames(scaling))
		}
	}
	switch {
	case c.Copies == 0:
	case !c.Kind.Ours():
		return errors.New("only Holdfast places copies: run other systems without --copies")
	case !slices.Contains(sizes(), c.Copies) || c.Nodes <= c.Copies:
		return fmt.Errorf("%d copies on %d nodes: give one of %v, and more nodes than that", c.Copies, c.Nodes, sizes())
	}
	return nil
}

// copiesFlags lets placement react within seconds.
func copiesFlags(copies int) []string {
	return []string{
		"--copies", strconv.Itoa(copies), "--memory", "512MiB",
		"--placement-tuning", "stable=3s,retire=5s,rest=10s,window=10s",
	}
}

// idleStreams returns the streams that a cluster needs beside those of the workload to have a group for each node.
func (c *Cluster) idleStreams() []jetstream.StreamConfig {
	if c.copies == 0 {
		return nil
	}
	var configs []jetstream.StreamConfig
	for i := range len(c.Nodes) + grownBy {
		configs = append(configs, jetstream.StreamConfig{Name: idlePrefix + strconv.Itoa(i)})
	}
	return configs
}

// keepMoving moves random streams to random groups until stop is called, if the run has a number of copies.
func (r *Report) keepMoving(ctx context.Context, w *world, cfg Config) (stop func()) {
	if cfg.Copies == 0 {
		return func() {}
	}
	var admins []string // they outlast the nodes, which the faults change
	for _, n := range w.c.Nodes {
		admins = append(admins, "http://"+n.Admin)
	}
	ctx, cancel := context.WithCancel(ctx)
	var mover sync.WaitGroup
	mover.Go(func() {
		rng := rand.New(rand.NewPCG(cfg.Seed, 6))
		for pause(ctx, moveEvery) {
			switch err := moveStream(ctx, admins[rng.IntN(len(admins))], rng); {
			case err == nil:
				r.Moves++
			case ctx.Err() == nil:
				r.MovesFailed++
				w.say("no move: %s", strings.Join(strings.Fields(err.Error()), " "))
			}
		}
	})
	return func() {
		cancel()
		mover.Wait()
	}
}

func getJSON(ctx context.Context, address string, into any) error {
	body, err := harness.Request(ctx, http.MethodGet, address)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// placedStream is an entry of /jsz.
type placedStream struct {
	Name  string `json:"name"`
	Group uint32 `json:"stream_raft_group,string"`
}

// placedStreams lists the streams of the workload.
func placedStreams(ctx context.Context, admin string) ([]placedStream, error) {
	var jsz struct {
		Accounts []struct {
			Streams []placedStream `json:"stream_detail"`
		} `json:"account_details"`
	}
	err := getJSON(ctx, admin+"/jsz?streams=true&raft=true", &jsz)
	var all []placedStream
	for _, account := range jsz.Accounts {
		all = append(all, account.Streams...)
	}
	return slices.DeleteFunc(all, func(s placedStream) bool { return strings.HasPrefix(s.Name, idlePrefix) }), err
}

// moveStream moves a stream to another group. It returns nil only if it has seen the stream there.
func moveStream(ctx context.Context, admin string, rng *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	var a cluster.Availability
	all, err := placedStreams(ctx, admin)
	if err := errors.Join(err, getJSON(ctx, admin+"/availability", &a)); err != nil {
		return err
	}
	if len(all) == 0 {
		return errors.New("/jsz lists no stream")
	}
	s := all[rng.IntN(len(all))]
	targets := slices.DeleteFunc(a.Groups, func(g cluster.GroupAvailability) bool {
		return g.Group == metaGroup || g.Group == s.Group
	})
	if len(targets) == 0 {
		return errors.New("there is no other group")
	}
	s.Group = targets[rng.IntN(len(targets))].Group
	request := fmt.Sprintf("%s/move?stream=%s&to=%d", admin, url.QueryEscape(s.Name), s.Group)
	if _, err := harness.Request(ctx, http.MethodPost, request); err != nil {
		return err
	}
	err = harness.Until(ctx, moveEvery, func() error {
		var moves []json.RawMessage
		err := getJSON(ctx, admin+"/moves", &moves)
		if err == nil && len(moves) > 0 {
			err = fmt.Errorf("still moving: %s", moves)
		}
		return err
	})
	if err == nil {
		all, err = placedStreams(ctx, admin)
	}
	if err == nil && !slices.Contains(all, s) {
		err = fmt.Errorf("the move of %s to group %d was aborted", s.Name, s.Group)
	}
	return err
}

// compareCopies waits until every stream group is on as many voters as there are copies, and on no other node, and the
// replicas of each group are equal. It records their states for the verdict.
func (r *Report) compareCopies(ctx context.Context, w *world) {
	err := w.patiently(ctx, placeTimeout, func(ctx context.Context) error {
		return harness.Until(ctx, surveyEvery, func() error {
			if err := w.c.checkCopies(ctx); err != nil {
				return err
			}
			hashes, err := w.c.askHashes(ctx)
			if err != nil {
				return err
			}
			w.h.Hashes = hashes
			var f Finding
			if checkHashes(hashes, &f); f.Count > 0 {
				return fmt.Errorf("%v", f.Examples)
			}
			return nil
		})
	})
	if err != nil {
		w.say("comparing replicas: %v", err)
		w.h.unready(err)
	}
}

func (c *Cluster) checkCopies(ctx context.Context) error {
	holders := make(map[uint32][]string)
	for _, n := range c.Nodes {
		replicas := n.status(ctx)
		if len(replicas) == 0 {
			return fmt.Errorf("%s reports no replica", n.ID)
		}
		for i := range replicas {
			g := &replicas[i]
			if g.Group == metaGroup {
				continue
			}
			holders[g.Group] = append(holders[g.Group], n.ID)
			hasNonVoter := slices.ContainsFunc(g.Members, func(m replication.Member) bool { return !m.Voter })
			if len(g.Members) != c.copies || hasNonVoter {
				return fmt.Errorf("group %d of %s has the members %v, want %d voters", g.Group, n.ID, g.Members, c.copies)
			}
		}
	}
	for group, nodes := range holders {
		if len(nodes) != c.copies {
			return fmt.Errorf("group %d is on %v, want %d nodes", group, nodes, c.copies)
		}
	}
	return nil
}
