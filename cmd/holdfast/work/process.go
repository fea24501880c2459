package work

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/work/supervisor"
)

const (
	// outputWait is how long the children of a process that has exited may keep its output open before they are stopped.
	outputWait = time.Second
	// drainWait bounds the wait for output that a process outside the supervisor's reach keeps open.
	drainWait = 10 * time.Second
)

// A process is the program of one job, with its pipes.
type process struct {
	*supervisor.Program

	pipes   []*os.File    // our ends
	drained chan struct{} // closed when its output has ended
}

// descriptors are the ends of a process's pipes.
type descriptors struct {
	input   []byte            // descriptor 0
	readers []func(io.Reader) // from 1 on
	answers *io.Writer        // is set to a writer for the next one before the readers start
}

func startProcess(pool *supervisor.Pool, argv, env []string, d descriptors) (*process, error) {
	p, readers := &process{drained: make(chan struct{})}, d.readers
	var theirs []*os.File
	defer func() { closeAll(theirs) }()
	for fd := range len(readers) + 2 {
		ours, their, err := os.Pipe()
		if err != nil {
			closeAll(p.pipes)
			return nil, err
		}
		if fd == 0 || fd > len(readers) {
			ours, their = their, ours
		}
		p.pipes, theirs = append(p.pipes, ours), append(theirs, their)
	}
	var err error
	p.Program, err = pool.Start(argv, env, theirs)
	if err != nil {
		closeAll(p.pipes)
		return nil, err
	}
	go func() {
		_, _ = p.pipes[0].Write(d.input) // the process need not read it
		closeAll(p.pipes[:1])
	}()
	*d.answers = p.pipes[len(readers)+1]
	var reading sync.WaitGroup
	for i, read := range readers {
		reading.Go(func() { read(p.pipes[i+1]) })
	}
	go func() {
		reading.Wait()
		close(p.drained)
	}()
	return p, nil
}

func (p *process) awaitOutput(limit time.Duration) {
	select {
	case <-p.drained:
	case <-time.After(limit):
	}
}

// stop ends the processes that are left, and returns when the readers have finished.
func (p *process) stop() error {
	err := p.Stop()
	p.awaitOutput(drainWait)
	closeAll(p.pipes)
	<-p.drained
	return err
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close() // a pipe, which may be closed already
	}
}
