package jepsen

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

const (
	// afterKill is the least time between a kill and the end of another node.
	afterKill = 30 * time.Second
	// placeTimeout is how long the cluster may take to replace the copies of a node.
	placeTimeout = 2 * time.Minute
	// surveyEvery is the pause between two questions that every node has to work on.
	surveyEvery = 500 * time.Millisecond

	crashBrief, crashLong, crashForever = "brief", "long", "forever"
	// replacedAfter is a little longer than a node may be silent before its copies are replaced.
	replacedAfter = 16 * time.Second
)

// scalingFaults are what an autoscaler and its machines do to a cluster with more nodes than copies.
func scalingFaults() map[string]nemesis {
	const foreign = "it does not place copies by itself"
	return map[string]nemesis{
		"scale-out": {
			what: "with --copies: two nodes join, take copies, and get SIGTERM together",
			run:  scaleOut, foreign: foreign,
		},
		"join-clock": {
			what: "with --copies: scale-out, with one new node an hour ahead and the other a year behind",
			run:  joinWithWrongClocks, foreign: foreign, wall: true,
		},
		"scale-in": {
			what: "with --copies: all nodes but as many as there are copies get SIGTERM together, and new ones join",
			run:  scaleIn, foreign: foreign,
		},
		"crash": {
			what: "with --copies: a node loses power, and returns at once, or while its copies are being replaced, or never",
			run:  crash, foreign: foreign, variants: []string{crashForever, crashBrief, crashLong},
		},
	}
}

// awaitTolerance waits until as many nodes may fail as the number of copies allows.
func (w *world) awaitTolerance(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	return harness.Until(ctx, surveyEvery, func() error {
		body, err := w.c.Nodes[slices.IndexFunc(w.c.Nodes, (*Node).Running)].request(ctx, http.MethodGet, "/availability")
		var a cluster.Availability
		if err := errors.Join(err, json.Unmarshal(body, &a)); err != nil {
			return err
		}
		if a.MayFail < minority(w.c.copies) {
			return fmt.Errorf("%d nodes may fail: %+v", a.MayFail, a.Groups)
		}
		return nil
	})
}

// join starts nodes and waits until they are ready.
func (w *world) join(ctx context.Context, nodes ...*Node) error {
	w.say("starting %s", ids(nodes))
	if err := each(nodes, w.c.Start); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	return each(nodes, func(n *Node) error {
		return harness.Until(ctx, surveyEvery, func() error { return w.c.Ready(ctx, n) })
	})
}

// leave sends SIGTERM to nodes at the same time and waits for their exit.
func (w *world) leave(ctx context.Context, nodes ...*Node) error {
	w.say("SIGTERM to %s", ids(nodes))
	if err := each(nodes, func(n *Node) error { return w.c.signal(n, syscall.SIGTERM) }); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	return each(nodes, func(n *Node) error {
		select {
		case <-n.child.Done():
			return w.c.Kill(n) // records how it ended
		case <-ctx.Done():
			_, why := n.request(context.WithoutCancel(ctx), http.MethodGet, "/readyz")
			return fmt.Errorf("%s still runs %v after SIGTERM: %w", n.ID, placeTimeout, why)
		}
	})
}

func scaleOut(ctx context.Context, w *world, s Step) error {
	return w.addNodes(ctx, s, make([]time.Duration, grownBy), func(context.Context) error { return nil })
}

// addNodes adds a node for each error of a wall clock, calls check while they serve, and removes them.
func (w *world) addNodes(ctx context.Context, s Step, walls []time.Duration, check func(context.Context) error) error {
	var more []*Node
	for k, wall := range walls {
		slot := fmt.Sprintf("n%d", len(w.c.Nodes)+1+k)
		n, err := w.c.extra(ctx, slot, fmt.Sprintf("%s-at-%d", slot, w.h.now()/time.Second))
		if err != nil {
			return err
		}
		if err := w.c.setWall(n, wall); err != nil {
			return err
		}
		more = append(more, n)
	}
	err := errors.Join(w.join(ctx, more...), hold(ctx, 2*s.Hold))
	if err == nil {
		err = errors.Join(check(ctx), w.leave(ctx, more...))
	}
	for _, n := range more { // later nodes take the same slots
		err = errors.Join(err, w.c.setWall(n, 0))
	}
	return errors.Join(err, each(more, w.c.Kill), each(more, w.c.wipe), w.awaitTolerance(ctx))
}

func scaleIn(ctx context.Context, w *world, s Step) error {
	leaving := []*Node{w.victim(ctx, s)}
	for k := 0; len(leaving) < len(w.c.Nodes)-w.c.copies; k++ {
		if n := w.node(s, k); n != leaving[0] {
			leaving = append(leaving, n)
		}
	}
	if err := w.leave(ctx, leaving...); err != nil {
		return err
	}
	err := each(leaving, func(n *Node) error { return w.c.replace(ctx, n) })
	return errors.Join(err, hold(ctx, s.Hold), w.join(ctx, leaving...), w.awaitTolerance(ctx))
}

func crash(ctx context.Context, w *world, s Step) error {
	n, begin := w.victim(ctx, s), time.Now()
	w.say("power of %s", n.ID)
	if err := w.c.CutPower(ctx, n); err != nil {
		return err
	}
	var err error
	switch s.Variant {
	case crashBrief:
		err = hold(ctx, downTime)
	case crashLong:
		err = hold(ctx, replacedAfter)
	default:
		err = errors.Join(w.awaitTolerance(ctx), w.c.replace(ctx, n))
	}
	return errors.Join(err, w.join(ctx, n), hold(ctx, afterKill-time.Since(begin)), w.awaitTolerance(ctx))
}
