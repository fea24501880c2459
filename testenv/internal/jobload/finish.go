package jobload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// drainTimeout is how long the queue may take to drain.
const drainTimeout = 2 * time.Minute

// Finish stops the publishers, lets the workers drain the queue, and checks the history. The faults must have ended.
func (l *Load) Finish(ctx context.Context) (*Result, error) {
	l.stopPublishers()
	l.publishers.Wait()
	js, err := l.dial(strings.Join(l.urls, ","))
	if err != nil {
		return nil, err
	}
	drain, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	stuck := retry(drain, func(ctx context.Context) error {
		err := drained(ctx, js, consumerName)
		if l.limits {
			err = errors.Join(err, drained(ctx, js, serviceName))
		}
		if l.flows != nil {
			err = errors.Join(err, flowsDrained(ctx, js))
		}
		return err
	})
	l.stopWorks()
	l.workers.Wait()
	l.saw.stored, err = readAll(ctx, js, queueName, allSubjects)
	if err != nil {
		return nil, err
	}
	l.saw.dead, err = readAll(ctx, js, deadName, allSubjects)
	if err != nil {
		return nil, err
	}
	r := l.saw.check()
	if l.flows != nil {
		l.flows.records, err = readRecords(ctx, js, flowRecords)
		if err != nil {
			return nil, fmt.Errorf("reading stream %s: %w", flowRecords, err)
		}
		l.flows.check(r)
	}
	if stuck != nil {
		r.add("stuck", "%v", stuck)
	}
	if l.library.worker != nil {
		err = l.library.finish(ctx, js, r)
	}
	return r, err
}

// drained returns an error unless the queue holds only parked jobs, and a consumer counts exactly those that are its own.
func drained(ctx context.Context, js jetstream.JetStream, consumer string) error {
	queue, err := js.Stream(ctx, queueName)
	if err != nil {
		return err
	}
	info, err := queue.Info(ctx, jetstream.WithSubjectFilter(allSubjects))
	if err != nil {
		return err
	}
	m, err := js.Conn().RequestWithContext(ctx, "$JS.API.CONSUMER.INFO."+queueName+"."+consumer, nil)
	if err != nil {
		return err
	}
	type counts struct{ Blocked, Delayed, Ready, Running, Dead uint64 }
	var reply struct {
		Holdfast *counts
		Limits   struct {
			Sites struct{ Running, Waiting uint64 }
		} `json:"holdfast_limits"`
	}
	if json.Unmarshal(m.Data, &reply) != nil || reply.Holdfast == nil {
		return fmt.Errorf("consumer info has no job counts: %s", m.Data)
	}
	stored, limit := info.State.Subjects, reply.Limits.Sites
	var want counts
	if consumer == consumerName {
		want.Delayed = stored[parkedSubject]
	}
	if stored[runSubject]+stored[fetchSubject]+limit.Running+limit.Waiting > 0 || *reply.Holdfast != want {
		return fmt.Errorf("the queue holds %v, and %s counts %+v and in its limit %+v",
			stored, consumer, *reply.Holdfast, limit)
	}
	return nil
}

func readAll(ctx context.Context, js jetstream.JetStream, name, subjects string) ([]message, error) {
	var stream jetstream.Stream
	err := retry(ctx, func(ctx context.Context) (err error) {
		stream, err = js.Stream(ctx, name)
		return err
	})
	var all []message
	for from, more := uint64(1), true; more && err == nil; {
		err = retry(ctx, func(ctx context.Context) error {
			m, err := stream.GetMsg(ctx, from, jetstream.WithGetMsgSubject(subjects))
			if errors.Is(err, jetstream.ErrMsgNotFound) {
				more = false
				return nil
			}
			if err == nil {
				from, all = m.Sequence+1, append(all, messageOf(m))
			}
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("reading stream %s: %w", name, err)
	}
	return all, nil
}

// messageOf reads a missing number as 0, which the check reports.
func messageOf(m *jetstream.RawStreamMsg) message {
	out := message{id: idOf(m.Data), seq: m.Sequence, reason: m.Header.Get("Holdfast-Dead-Reason")}
	if out.reason != "" {
		out.seq, _ = strconv.ParseUint(m.Header.Get("Holdfast-Dead-Sequence"), 10, 64)
		out.deliveries, _ = strconv.ParseUint(m.Header.Get("Holdfast-Dead-Deliveries"), 10, 64)
	}
	return out
}
