package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// A contender is a client library with its servers.
type contender struct {
	name, title string
	kind        kind
	nodes       int
	programs    []string // what must be on PATH
}

func contenders() []contender {
	return []contender{
		{"go", "Holdfast, Go", holdfast, 1, nil},
		{"three", "Holdfast, Go, 3 nodes", holdfast, jobNodes, nil},
		{"stock", "Holdfast, stock nats.go", holdfast, 1, nil},
		{"typescript", "Holdfast, TypeScript", holdfast, 1, []string{"node", "npm"}},
		{"python", "Holdfast, Python", holdfast, 1, []string{"python3"}},
		{"broker", "Celery on Holdfast", holdfast, 1, []string{"python3"}},
		{"river", "River", river, 1, []string{"initdb"}},
		{"asynq", "asynq", asynq, 1, []string{redisServer}},
		{"graphile", "Graphile Worker", graphile, 1, []string{"initdb", "node", "npm"}},
		{"bullmq", "BullMQ", bullMQ, 1, []string{redisServer, "node", "npm"}},
		{"celery", "Celery", celery, 1, []string{redisServer, "python3"}},
	}
}

// celeryShare divides the number of jobs for Celery, which would otherwise take most of a round.
const celeryShare = 20

// share returns how many jobs the contender gets where the others get size.
func (c *contender) share(size int) int {
	if c.kind == celery || c.name == "broker" {
		return max(size/celeryShare, 1)
	}
	return size
}

// installed returns an error that names the first program that the contender needs and PATH does not have.
func (c *contender) installed() error {
	for _, program := range c.programs {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s needs `%s` on PATH", c.title, program)
		}
	}
	return nil
}

// A jobSystem is the running servers of a contender, and their client.
type jobSystem struct {
	*system

	do     jobClient
	queue  *queue  // of Holdfast
	driver *driver // nil if this process generates the load
}

// cpu returns the CPU time of the servers and of the load generator.
func (s *jobSystem) cpu() (server, client time.Duration, err error) {
	server, err = familyCPU(s.pids...)
	if err != nil {
		return 0, 0, err
	}
	if s.driver == nil {
		client, err = ownCPU()
	} else {
		client, err = familyCPU(s.driver.cmd.Process.Pid)
	}
	return server, client, err
}

// jobSystems are the systems of one round, by contender.
type jobSystems map[string]*jobSystem

// withSystems starts the servers of all contenders for the time of f.
func (p *peerRun) withSystems(ctx context.Context, f func(jobSystems) error) (err error) {
	dir := filepath.Join(p.dir, "peers")
	systems := jobSystems{}
	defer func() {
		for _, s := range systems {
			err = errors.Join(err, s.close())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	var g errgroup.Group
	for _, c := range p.contenders {
		s := &jobSystem{}
		systems[c.name] = s
		g.Go(func() error { return p.startSystem(ctx, s, &c, filepath.Join(dir, c.name)) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return f(systems)
}

func (p *peerRun) startSystem(ctx context.Context, s *jobSystem, c *contender, dir string) (err error) {
	if c.kind == holdfast {
		l := *p.launcher
		l.holdfastArgs = slices.Concat(l.holdfastArgs, p.flags[c.name])
		s.system, err = l.launch(ctx, holdfast, c.nodes, dir)
	} else {
		s.system, err = startPeerServer(ctx, c.kind, dir)
	}
	if err != nil {
		return err
	}
	if command := p.drivers[c.name]; command != nil {
		return s.attach(ctx, slices.Concat(command, []string{s.urls}))
	}
	return s.attach(ctx, nil)
}

// attach starts the load generator of running servers. Without a command, this process makes the load.
func (s *jobSystem) attach(ctx context.Context, command []string) (err error) {
	if command != nil {
		s.driver, err = startDriver(ctx, command)
		if err != nil {
			return err
		}
		s.do = s.driver.do
	}
	if s.nodes == nil { // a peer
		return nil
	}
	s.queue = &queue{system: s.system}
	if s.driver == nil {
		s.do = (&stockClient{q: s.queue}).do
	}
	s.do = (&holdfastClient{q: s.queue, load: s.do}).do
	return s.queue.connect(s.urls)
}

// close ends whatever has been started.
func (s *jobSystem) close() error {
	if s.queue != nil {
		s.queue.disconnect()
	}
	if s.driver != nil {
		s.driver.stop()
	}
	if s.system == nil {
		return nil
	}
	return s.stop()
}

// cpu returns the CPU time of all servers and of the load generators' processes.
func (all jobSystems) cpu() (time.Duration, error) {
	var pids []int
	for _, s := range all {
		pids = append(pids, s.pids...)
		if s.driver != nil {
			pids = append(pids, s.driver.cmd.Process.Pid)
		}
	}
	return familyCPU(pids...)
}
