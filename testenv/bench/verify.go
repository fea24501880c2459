package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

const (
	verifiedStream  = "VERIFIED"
	verifiedPayload = 4000
	// verifiedWindow is how many publishes of the fill wait for their acks at once.
	verifiedWindow = 1000
	// steadyLead is how long the driver waits before the first job of a steady load.
	steadyLead = time.Second
)

// verifyConfig is the command line of the benchmark of a verification.
type verifyConfig struct {
	reportConfig

	Gigabytes float64       `default:"5" help:"Random data that each replica stores and verifies."`
	Rate      int           `default:"2000" help:"Jobs per second."`
	Rounds    int           `default:"3" help:"Rounds; every value is a median over them."`
	Duration  time.Duration `default:"13m" help:"Length of the load beside a verification, which it must outlast."`
}

// A verifyRun alternates a steady load alone and the same load beside a verification, on one cluster.
type verifyRun struct {
	*verifyConfig

	system *jobSystem
	log    io.Writer
}

func measureVerify(ctx context.Context, c *verifyConfig, out, log io.Writer) error {
	if c.Gigabytes <= 0 || c.Rounds < 1 || c.Rate < steadyParts || c.Duration < time.Second {
		return errors.New("--gigabytes and --rounds must be positive, --rate at least 5, and --duration at least 1s")
	}
	drivers, err := buildDrivers(ctx, c.Root, []contender{{name: string(holdfast), kind: holdfast}})
	if err != nil {
		return err
	}
	to := section{"<!-- bench-verify: begin (replaced by make bench-verify; do not edit) -->", "<!-- bench-verify: end -->"}
	return runReport(ctx, &c.reportConfig, to, out, func(l *launcher, dir string) (report string, err error) {
		steady := &steadyRun{steadyConfig: &steadyConfig{Nodes: jobNodes, History: warmUpJobs}, bin: l.bin}
		s := &jobSystem{}
		defer func() { err = errors.Join(err, s.close()) }()
		s.system, err = steady.startServers(ctx, holdfast, filepath.Join(dir, "verify"))
		if err != nil {
			return "", err
		}
		if err := s.attach(ctx, slices.Concat(drivers[string(holdfast)], []string{s.urls})); err != nil {
			return "", err
		}
		r := &verifyRun{verifyConfig: c, system: s, log: log}
		if err := r.fill(ctx); err != nil {
			return "", fmt.Errorf("filling: %w\n%s", err, s.logs())
		}
		if err := steady.warmUp(ctx, &jobTrial{system: s, all: jobSystems{string(holdfast): s}}); err != nil {
			return "", fmt.Errorf("warming up: %w\n%s", err, s.logs())
		}
		return r.runRounds(ctx)
	})
}

// fill stores messages that do not compress, in the group of the job queue.
func (r *verifyRun) fill(ctx context.Context) error {
	nc, err := nats.Connect(r.system.urls)
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: verifiedStream}); err != nil {
		return err
	}
	random, acks := rand.NewChaCha8([32]byte{}), make([]jetstream.PubAckFuture, verifiedWindow)
	messages := int(r.Gigabytes * 1e9 / verifiedPayload)
	for i := range messages + verifiedWindow {
		if ack := acks[i%verifiedWindow]; ack != nil {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if i < messages {
			payload := make([]byte, verifiedPayload)
			_, _ = random.Read(payload) // never fails
			acks[i%verifiedWindow], err = js.PublishAsync(verifiedStream, payload)
			if err != nil {
				return err
			}
		}
	}
	_, _ = fmt.Fprintf(r.log, "stored %d messages\n", messages)
	return nil
}

func (r *verifyRun) runRounds(ctx context.Context) (string, error) {
	medians, p99s, seconds := [2]series{{}, {}}, [2]series{{}, {}}, series{}
	for round := range r.Rounds {
		alone, err := r.runLoad(ctx, r.Duration/3)
		if err != nil {
			return "", err
		}
		beside, took, err := r.runLoadWhileVerifying(ctx)
		if err != nil {
			return "", err
		}
		seconds[round] = took.Seconds()
		for i, delays := range [][]float64{alone, beside} {
			result := summarizeDelays(delays)
			medians[i][round], p99s[i][round] = result.Median, result.P99
		}
		_, _ = fmt.Fprintf(r.log, "round %d: p99 %.2f ms alone, and %.2f ms during %v\n",
			round+1, p99s[0][round], p99s[1][round], took)
	}
	t := &table{head: []string{"Figure", "Alone", "During the verification", "Ratio"}}
	t.add("Median delay, ms", value(medians[0].spread()), value(medians[1].spread()), value(medians[1].ratioTo(medians[0])))
	t.add("p99, ms", value(p99s[0].spread()), value(p99s[1].spread()), value(p99s[1].ratioTo(p99s[0])))
	return fmt.Sprintf("Rounds: %d of %d jobs a second on three nodes. Verifying %v GB on each takes %s s.\n\n%s",
		r.Rounds, r.Rate, r.Gigabytes, value(seconds.spread()), t), nil
}

// runLoad returns the delays in the order of the jobs' planned moments.
func (r *verifyRun) runLoad(ctx context.Context, length time.Duration) ([]float64, error) {
	jobs := int(float64(r.Rate) * length.Seconds())
	reply, err := r.system.do(ctx, step{
		Op: opSteady, Jobs: jobs, Millis: 1e3 / float64(r.Rate), Payload: steadyPayload, Parallel: jobHandlers, Workers: 1,
	})
	if err == nil && len(reply.Delays) != jobs {
		err = fmt.Errorf("%d of %d jobs ran", len(reply.Delays), jobs)
	}
	return reply.Delays, err
}

// runLoadWhileVerifying returns the delays of only those jobs that were due during the verification.
func (r *verifyRun) runLoadWhileVerifying(ctx context.Context) (delays []float64, took time.Duration, err error) {
	var verified harness.Verified
	done := make(chan error, 1)
	time.AfterFunc(steadyLead, func() {
		began := time.Now()
		err := verified.Verify(ctx, r.system.nodes[0].Admin)
		took = time.Since(began)
		done <- err
	})
	delays, err = r.runLoad(ctx, r.Duration)
	switch err := errors.Join(err, <-done); {
	case err != nil:
		return nil, 0, err
	case verified.Unverified > 0 || len(verified.Problems()) > 0:
		return nil, 0, errors.New(verified.String())
	case took > r.Duration:
		return nil, 0, fmt.Errorf("the verification took %v; give a longer --duration", took)
	}
	return delays[:max(int(took.Seconds()*float64(r.Rate)), steadyParts)], took, nil
}
