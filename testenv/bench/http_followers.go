package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

const (
	linkSecret = "the-link-secret-of-the-benchmark"
	// followerIdleTime covers several of the gateway's polls.
	followerIdleTime = 30 * time.Second
	linesPerFollower = 100
)

// measureFollowers lets each follower wait for a job of its own, and then runs the jobs.
func (r *httpRun) measureFollowers(ctx context.Context) (_ string, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+followerIdleTime)
	defer cancel()
	s := &httpSystem{}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(r.dir)) }()
	if err := r.startGateway(ctx, s); err != nil {
		return "", err
	}
	if _, err := s.do(ctx, step{Op: opBulk, Jobs: r.c.Followers}); err != nil {
		return "", err
	}
	followers, following := errgroup.WithContext(ctx)
	for i := range r.c.Followers {
		opened := make(chan struct{})
		followers.Go(func() error { return followJob(following, s.address, i+1, opened) })
		select {
		case <-opened:
		case <-following.Done():
			return "", followers.Wait()
		}
	}
	before, _, beforeErr := s.cpu()
	_ = delay(following, followerIdleTime) // followers.Wait reports an early end
	after, _, afterErr := s.cpu()
	idle, idleErr := largestRSS([]int{s.gateway.PID()}, currentRSS)

	lines := strings.Repeat(`,{"topic":"token","value":"word"}`, linesPerFollower)[1:]
	output := base64.StdEncoding.EncodeToString([]byte(`{"at":0,"keep":[""],"lines":[` + lines + `]}`))
	stop := s.queue.work(ctx, r.c.Callers, func(job jetstream.Msg) {
		ack := &nats.Msg{Subject: job.Reply(), Data: []byte("+ACK"), Header: nats.Header{"X-Holdfast-Output": {output}}}
		_, _ = s.queue.workers.Conn().RequestMsgWithContext(ctx, ack) // the follower notices missing lines
	})
	defer stop()
	err = followers.Wait()
	peak, peakErr := largestRSS([]int{s.gateway.PID()}, peakRSS)
	if err := errors.Join(err, beforeErr, afterErr, idleErr, peakErr); err != nil {
		return "", err
	}
	const toMiB = megabyte / (1 << 20)
	t := &table{head: []string{
		"Followers", "Gateway's RSS while they wait, MiB", "Its peak, MiB", "Servers' CPU while they wait, % of a core",
	}}
	t.add(number(float64(r.c.Followers)), number(idle*toMiB), number(peak*toMiB),
		number(100*(after-before).Seconds()/followerIdleTime.Seconds()))
	return t.String(), nil
}

// followJob reads a job's events through a signed link, and checks that they are complete.
func followJob(ctx context.Context, address string, seq int, opened chan<- struct{}) (err error) {
	now := time.Now().Unix()
	target := fmt.Sprintf("/v1/queues/%s/jobs/%d/events?topics=token&issued=%d&expires=%d", jobStream, seq, now, now+3600)
	mac := hmac.New(sha256.New, []byte(linkSecret))
	mac.Write([]byte("GET " + target))
	link := fmt.Sprintf("http://%s%s&signature=%x", address, target, mac.Sum(nil))
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, link, http.NoBody)
	if err != nil {
		return err
	}
	reply, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, reply.Body.Close()) }()
	close(opened)
	body, err := io.ReadAll(reply.Body)
	if err != nil {
		return err
	}
	events := string(body)
	if lines := strings.Count(events, `"word"`); lines != linesPerFollower || !strings.Contains(events, `"state":"done"`) {
		return fmt.Errorf("the follower of job %d got %s with %d lines: %.500s", seq, reply.Status, lines, events)
	}
	return nil
}
