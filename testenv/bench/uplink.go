package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const uplinkNodes = 3

func uplinkSection() section {
	return section{"<!-- bench-uplink: begin (replaced by make bench-uplink; do not edit) -->", "<!-- bench-uplink: end -->"}
}

// measureUplink runs the work queue of the comparison over a direct connection and through an external server.
func measureUplink(ctx context.Context, c *uplinkConfig, out, log io.Writer) error {
	if c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--rounds and --duration must be positive")
	}
	return runReport(ctx, &c.reportConfig, uplinkSection(), out, func(l *launcher, dir string) (_ string, err error) {
		direct, err := l.launch(ctx, holdfast, uplinkNodes, filepath.Join(dir, "direct"))
		if err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, direct.stop()) }()
		attached, err := l.launchAttached(ctx, filepath.Join(dir, "attached"))
		if err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, attached.stop()) }()
		return compareUplink(ctx, c, jsbench(l.bin.jsbench), [2]*system{direct, attached}, log)
	})
}

// compareUplink measures the direct system and the attached one in turns. Round 0 warms them up.
func compareUplink(
	ctx context.Context, c *uplinkConfig, load func(context.Context, ...string) (result, error), systems [2]*system,
	log io.Writer,
) (string, error) {
	w := works()[slices.IndexFunc(works(), func(w work) bool { return w.name == "workq" })]
	rate, cpu := [2]series{{}, {}}, [2]series{{}, {}}
	for round := range c.Rounds + 1 {
		for turn := range systems {
			i := (turn + round) % len(systems)
			var pids []string
			for _, pid := range systems[i].pids {
				pids = append(pids, strconv.Itoa(pid))
			}
			if err := rest(ctx, slices.Concat(systems[0].pids, systems[1].pids)); err != nil {
				return "", err
			}
			res, err := load(ctx, append(w.args(c.Duration, pace{}), "--json", "--url", systems[i].urls,
				"--replicas", strconv.Itoa(uplinkNodes), "--pids", strings.Join(pids, ","))...)
			if err != nil {
				return "", fmt.Errorf("%w\n%s", err, systems[i].logs())
			}
			_, _ = fmt.Fprintf(log, "round %d, %s: %s msg/s\n", round, []string{"direct", "uplink"}[i], number(res.Rate))
			if round > 0 {
				rate[i][round], cpu[i][round] = res.Rate, res.ServerCPU
			}
		}
	}
	t := table{head: []string{
		"messages/s", "direct", "through an uplink", "to direct", "CPU s per million: direct", "uplink",
	}}
	t.add(w.title, value(rate[0].spread()), value(rate[1].spread()), ratio(rate[1].ratioTo(rate[0]), noiseLow, noiseHigh),
		value(cpu[0].spread()), value(cpu[1].spread()))
	return fmt.Sprintf("Rounds: %d, length of a measurement: %v.\n\n%s", c.Rounds, c.Duration, t.String()), nil
}

// launchAttached starts a nats-server without JetStream and a Holdfast cluster attached to it. Clients use the server.
func (l *launcher) launchAttached(ctx context.Context, dir string) (*system, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	var ports testenv.Ports
	client, clientErr := ports.Address()
	leaf, leafErr := ports.Address()
	file := filepath.Join(dir, "nats.conf")
	text := fmt.Sprintf(`listen: %q, leafnodes { listen: %q }, mappings { "$JS.API.>": "$JS.holdfast.API.>" }`, client, leaf)
	if err := errors.Join(clientErr, leafErr, os.MkdirAll(dir, 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		return nil, err
	}
	server, err := process.StartChild(filepath.Join(dir, "nats.log"), nil, l.bin.natsserver, file)
	if err != nil {
		return nil, err
	}
	s, err := startHoldfast(ctx, process.Config{
		Bin: l.bin.holdfast, Dir: dir, Nodes: uplinkNodes, Args: []string{"--nats-leaf-url", "nats://" + leaf},
	})
	if s == nil {
		return nil, errors.Join(err, server.Kill())
	}
	stopNodes := s.stop
	s.urls, s.pids = "nats://"+client, append(s.pids, server.PID())
	s.stop = func() error { return errors.Join(stopNodes(), server.Kill()) }
	if err == nil {
		err = process.Until(ctx, func() error { return probe(ctx, s.urls, uplinkNodes) })
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start of the attached system: %w\n%s", err, s.logs()), s.stop())
	}
	return s, nil
}
