package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	probeEvery = time.Second
	// unreachableAfter outlasts an election in the cluster, and lets a standby take over within 15 s.
	unreachableAfter = 8 * time.Second
	// lookupsPerList is how many requests for one subject cost about as much as one for a page of all streams.
	lookupsPerList = 16
)

// queues finds the job queues of subjects, and knows whether the cluster replies. Only subjects of job queues are
// published, so a row cannot call other services with the relay's permissions.
//
// It is safe for concurrent use. Its fields spare the relay's loop any call of the NATS connection, which can block while
// the network is partitioned.
type queues struct {
	client *natsclient.Client
	log    *natsclient.Logger

	replied             atomic.Pointer[time.Time]
	streams, maxPayload atomic.Int64
}

func newQueues(client *natsclient.Client, log *natsclient.Logger) *queues {
	q := &queues{client: client, log: log}
	q.noteReply()
	q.maxPayload.Store(client.Conn.MaxPayload())
	return q
}

func (q *queues) noteReply() { q.replied.Store(new(time.Now())) }

// checkReachable fails if the cluster has not replied for a while.
func (q *queues) checkReachable() error {
	if time.Since(*q.replied.Load()) > unreachableAfter {
		return fmt.Errorf(`the cluster has not replied for %s, so this relay leaves the table to any other; `+
			`check the network, the user's permissions and "holdfast cluster status"`, unreachableAfter)
	}
	return nil
}

// probeCluster asks for the number of streams until ctx ends.
func (q *queues) probeCluster(ctx context.Context) {
	const afterAllStreams = 1 << 30
	for ; ctx.Err() == nil; transport.Sleep(ctx, probeEvery) {
		if list, err := q.listStreams(ctx, "", afterAllStreams); err == nil {
			q.streams.Store(int64(list.Total))
			q.maxPayload.Store(q.client.Conn.MaxPayload())
		} else if q.client.Conn.Uploading() { // the request waits behind a large row
			q.noteReply()
		}
	}
}

func (q *queues) listStreams(ctx context.Context, filter string, offset int) (*jsapi.StreamListResponse, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, ackTimeout, errors.New("no reply in time"))
	defer cancel()
	request := jsapi.StreamListRequest{PagedRequest: jsapi.PagedRequest{Offset: offset}, Subject: filter}
	list, err := natsclient.Request[jsapi.StreamListResponse](ctx, q.client, q.client.Subject(jsapi.VerbStreamList), request)
	if err == nil {
		q.noteReply()
	}
	return &list, err
}

// routes has the queue of each subject that was looked up, or nil if its rows must wait for one.
type routes map[subject]*jsapi.StreamConfig

// lookUp sends the routes of the subjects as they are found, and then closes the channel that it returns. A subject whose
// lookup fails is left out.
func (q *queues) lookUp(ctx context.Context, subjects []subject, results chan<- routes) <-chan struct{} {
	var requests sync.WaitGroup
	start := func(filter string, subjects []subject) {
		requests.Go(func() {
			found, err := q.findQueues(ctx, filter, subjects)
			if err != nil && ctx.Err() == nil {
				q.log.Warn(fmt.Sprintf("cannot look up the queue of a row: %v; retrying", err))
			}
			select {
			case results <- found:
			case <-ctx.Done():
			}
		})
	}
	if int64(len(subjects)) > lookupsPerList*(1+q.streams.Load()/jsapi.ListLimit) {
		start("", subjects)
	} else {
		for i, s := range subjects {
			start(s.Value(), subjects[i:i+1])
		}
	}
	done := make(chan struct{})
	go func() {
		requests.Wait()
		close(done)
	}()
	return done
}

// findQueues looks for the queues of the subjects among the streams that a filter selects.
func (q *queues) findQueues(ctx context.Context, filter string, subjects []subject) (routes, error) {
	all, missing := index{}, []string{}
	for offset, total := 0, 1; offset < total; offset += jsapi.ListLimit {
		list, err := q.listStreams(ctx, filter, offset)
		if err != nil {
			return nil, err
		}
		for _, stream := range list.Streams {
			if stream.Config.IsJobQueue() {
				all.add(&stream.Config)
			}
		}
		total, missing = list.Total, append(missing, list.Missing...)
	}
	found, unknown := make(routes, len(subjects)), ""
	for _, s := range subjects {
		switch queue := all.find(s.Value()); {
		case queue != nil && queue.History() != "":
			found[s] = queue
		case queue != nil:
			found[s] = nil
			q.log.Warn(fmt.Sprintf("rows stay in the table, because %s keeps no history, which detects repeated rows; "+
				"add one with: %s", queue.Name, q.client.CommandLine("holdfast", "queue", "edit", queue.Name, "--history")))
		case len(missing) == 0:
			found[s] = nil
			if unknown == "" || s.Value() < unknown { // the same example each time
				unknown = s.Value()
			}
		}
	}
	if unknown != "" {
		q.log.Warn(fmt.Sprintf(`rows stay in the table, because no job queue takes %.100q; `+
			`create one with "holdfast queue add"`, unknown))
	}
	if len(found) < len(subjects) {
		return found, fmt.Errorf(`%s has no leader; check "holdfast cluster status"`, missing[0])
	}
	return found, nil
}

// An index has queues by the text that precedes the first wildcard of each of their subjects.
type index map[string][]*jsapi.StreamConfig

func (x index) add(queue *jsapi.StreamConfig) {
	for _, filter := range queue.Subjects {
		end := 0
		for token := range strings.SplitAfterSeq(filter, ".") {
			if token == "*." || token == "*" || token == ">" {
				break
			}
			end += len(token)
		}
		x[filter[:end]] = append(x[filter[:end]], queue)
	}
}

func (x index) find(subject string) *jsapi.StreamConfig {
	for end := range len(subject) + 1 {
		if end > 0 && end < len(subject) && subject[end-1] != '.' {
			continue
		}
		for _, queue := range x[subject[:end]] {
			if slices.ContainsFunc(queue.Subjects, func(f string) bool { return jsapi.SubjectMatches(f, subject) }) {
				return queue
			}
		}
	}
	return nil
}
