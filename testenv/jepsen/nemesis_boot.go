package jepsen

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// bootAge is the max_age of a message that looks too old after a boot an hour ahead.
	bootAge = 40 * time.Minute
	// wrongAfterBoot is how long the wall clocks stay wrong after a boot, and setTimeIn how far ahead a schedule is set.
	wrongAfterBoot = 5 * time.Second
	setTimeIn      = 10 * time.Second
	streamSetTime  = "SETTIME"
)

// bootAhead reboots all machines with wall clocks that are an hour ahead, and corrects them. No message may be deleted
// early. After an operator's command, a schedule must fire at its set time, and message times must not have gone back.
func bootAhead(ctx context.Context, w *world, _ Step) error {
	c := &watchedClock{w: w}
	if err := c.open(ctx, bootAge); err != nil {
		return fmt.Errorf("watching the clock: %w", err)
	}
	defer c.nc.Close()
	_, old, err := c.offset(ctx)
	if err != nil {
		return err
	}
	w.say("all machines reboot an hour ahead")
	err = errors.Join(each(w.c.Nodes, w.c.Kill), each(w.c.Nodes, w.c.reboot), w.setWalls(ctx, time.Hour, w.c.Nodes...),
		each(w.c.Nodes, w.c.Start), w.ready(ctx), hold(ctx, wrongAfterBoot))
	w.say("all wall clocks are right again")
	if err := errors.Join(err, w.setWalls(ctx, 0, w.c.Nodes...)); err != nil {
		return err
	}
	ahead, _, err := c.offset(ctx)
	if err != nil {
		return err
	}
	if ahead < time.Hour-clockSlack {
		return fmt.Errorf("the reboot has put the cluster's clock only %v ahead", ahead)
	}
	bound, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	err = process.Until(bound, func() error {
		_, err := w.c.Nodes[0].request(bound, http.MethodPost, "/accept-clock/backwards")
		return err
	})
	if err := errors.Join(err, c.stays(ctx, ahead, "accept-clock --backwards"), c.firesOnTime(ctx)); err != nil {
		return err
	}
	if c.gone(ctx, old) {
		w.broken("a message was deleted long before its max_age of %v", bootAge)
	}
	return nil
}

// firesOnTime checks that a schedule fires at the machine's time.
func (c *watchedClock) firesOnTime(ctx context.Context) error {
	bound, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	var stream jetstream.Stream
	var at time.Time
	target := fmt.Sprintf("settime.fired.%d", c.w.h.now().Milliseconds())
	err := process.Until(bound, func() (err error) {
		stream, err = c.js.CreateOrUpdateStream(bound, jetstream.StreamConfig{
			Name: streamSetTime, Subjects: []string{"settime.>"}, AllowMsgSchedules: true,
		})
		if err != nil {
			return err
		}
		at = time.Now().Add(setTimeIn).Truncate(time.Second)
		_, err = c.js.PublishMsg(bound, &nats.Msg{Subject: "settime.schedule", Header: nats.Header{
			"Nats-Schedule": {"@at " + at.Format(time.RFC3339)}, "Nats-Schedule-Target": {target},
		}})
		return err
	})
	if err != nil {
		return err
	}
	fired := await(ctx, setTimeIn+probeLate, func() bool {
		_, err := stream.GetLastMsgForSubject(ctx, target)
		return err == nil
	})
	if early := time.Until(at); ctx.Err() == nil && (!fired || early > probeEarly) {
		c.w.broken("a schedule has fired: %t, with %v left until its time", fired, early)
	}
	return ctx.Err()
}

// joinWithWrongClocks is scaleOut with one node an hour ahead and one a year behind. No group may take their time.
func joinWithWrongClocks(ctx context.Context, w *world, s Step) error {
	return w.addNodes(ctx, s, []time.Duration{time.Hour, -aYear}, w.checkStreamClocks)
}

// checkStreamClocks compares the clock of every stream's group with the machine's.
func (w *world) checkStreamClocks(ctx context.Context) error {
	nc, err := connectAny(w.c, "clock")
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(callTimeout))
	if err != nil {
		return err
	}
	bound, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	return process.Until(bound, func() error {
		asked := time.Now()
		streams := js.ListStreams(bound)
		for info := range streams.Info() {
			if info.TimeStamp.Before(asked.Add(-clockSlack)) || time.Until(info.TimeStamp) > clockSlack {
				w.broken("the clock of stream %s is off by %v", info.Config.Name, time.Until(info.TimeStamp))
			}
		}
		return streams.Err()
	})
}
