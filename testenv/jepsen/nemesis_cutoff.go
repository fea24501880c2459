package jepsen

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

// clientMovesWithin is how soon a client with other URLs must be served after the isolation of its node.
const clientMovesWithin = 30 * time.Second

// cutOffWithClients isolates a node until a stock JetStream client has left it. A client of core NATS must stay.
func cutOffWithClients(ctx context.Context, w *world, s Step) error {
	n := w.victim(ctx, s)
	urls := []string{n.Client}
	for _, other := range w.c.Nodes {
		if other != n {
			urls = append(urls, other.Client)
		}
	}
	mover, err := nats.Connect(strings.Join(urls, ","), nats.Name("mover"), nats.DontRandomize())
	if err != nil {
		return err
	}
	defer mover.Close()
	core, err := connect(n, "core")
	if err != nil {
		return err
	}
	defer core.Close()

	return w.during(s.Name, func() error {
		w.say("%s cut off, with clients", n.ID)
		if err := w.c.Isolate(n); err != nil {
			return err
		}
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, clientMovesWithin)
		defer cancel()
		err := process.Until(limited, func() error {
			if mover.Stats().Reconnects == 0 {
				_ = mover.Publish(getRegister, nil) // a reply would not arrive
				return errors.Join(errors.New("it is still connected to "+n.ID), core.Publish("core", nil))
			}
			call, cancel := context.WithTimeout(limited, time.Second)
			defer cancel()
			_, err := lastOf(call, mover, "reg.none.0")
			return err
		})
		switch {
		case ctx.Err() != nil:
		case err != nil:
			w.broken("a client of %s was not served within %v: %v", n.ID, clientMovesWithin, err)
		case core.Stats().Reconnects > 0 || !core.IsConnected():
			w.broken("%s disconnected a client of core NATS", n.ID)
		default:
			w.say("its client is served again after %v", time.Since(began).Round(time.Second))
		}
		w.c.Net.Heal()
		return w.ready(ctx)
	})
}
