package harness

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
)

// A Program drives a library through the program that it supplies to the libraries' suite, whose README describes the
// commands. It is not safe for concurrent use.
type Program struct {
	// LastID is the ID of the latest command. After an enqueue, it is also the handle of the job.
	LastID int

	stdin   io.Writer
	queue   string
	replies chan programReply
}

type programReply struct {
	ID    int
	OK    json.RawMessage
	Error *struct{ Message string }
}

// StartProgram starts a program whose commands all name one queue. The caller ends cmd and waits for it.
func StartProgram(cmd *exec.Cmd, queue string) (*Program, error) {
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	const buffered = 100
	p := &Program{stdin: stdin, queue: queue, replies: make(chan programReply, buffered)}
	go p.read(stdout)
	return p, nil
}

func (p *Program) read(stdout io.Reader) {
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		var reply programReply
		if json.Unmarshal(lines.Bytes(), &reply) == nil {
			p.replies <- reply
		}
	}
}

// Send sends a command, and does not wait for its reply.
func (p *Program) Send(command map[string]any) error {
	p.LastID++
	command["id"], command["queue"] = p.LastID, p.queue
	return json.NewEncoder(p.stdin).Encode(command)
}

// Call sends a command and returns its value. It also fails if an earlier command fails meanwhile.
func (p *Program) Call(ctx context.Context, command map[string]any) (json.RawMessage, error) {
	if err := p.Send(command); err != nil {
		return nil, err
	}
	for {
		select {
		case reply := <-p.replies:
			if reply.Error != nil {
				return nil, fmt.Errorf("%s: %s", command["do"], reply.Error.Message)
			}
			if reply.ID == p.LastID {
				return reply.OK, nil
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: no reply", command["do"])
		}
	}
}
