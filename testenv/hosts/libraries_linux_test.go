package hosts

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A library is the program that it supplies to the libraries' suite, whose README describes the commands.
type library struct {
	name    string
	command []string
}

func libraries() []library {
	return []library{
		{"Go", []string{moduleRoot + "/bin/suite-program"}},
		{"TypeScript", []string{"node", moduleRoot + "/clients/js/build/suite/program.js"}},
		{"Python", []string{cmp.Or(os.Getenv("PYTHON"), "python3"), moduleRoot + "/clients/python/suite/program.py"}},
	}
}

// start runs the program on a host, as the producer and the worker of a new queue.
func (l library) start(t *testing.T, on *host, setup, urls string) mover {
	name, queue := l.name+" "+setup, newQueueName()
	cmd := exec.CommandContext(t.Context(), "nsenter", on.enter(l.command...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "NATS_URL=" + urls, "PYTHONPATH=" + moduleRoot + "/clients/python/src"}
	log, err := os.Create(filepath.Join(os.Getenv(logsVariable), queue+"-"+strings.ReplaceAll(name, " ", "-")+".log"))
	must(t, err)
	defer log.Close()
	cmd.Stderr = log
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed

	p := &program{stdin: stdin, queue: queue, replies: make(chan programReply, 100)}
	go p.read(stdout)
	must(t, p.send(object{"do": "work", "tasks": []string{"echo"}}))
	return mover{name, func(ctx context.Context) error {
		if err := p.call(ctx, object{"do": "enqueue", "task": "echo", "args": object{"value": 1}, "options": object{}}); err != nil {
			return err
		}
		return p.call(ctx, object{"do": "result", "handle": p.lastID})
	}}
}

type program struct {
	stdin   io.Writer
	queue   string
	lastID  int
	replies chan programReply
}

type programReply struct {
	ID    int
	Error *struct{ Message string }
}

func (p *program) read(stdout io.Reader) {
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		var reply programReply
		if json.Unmarshal(lines.Bytes(), &reply) == nil {
			p.replies <- reply
		}
	}
}

func (p *program) send(command object) error {
	p.lastID++
	command["id"], command["queue"] = p.lastID, p.queue
	return json.NewEncoder(p.stdin).Encode(command)
}

func (p *program) call(ctx context.Context, command object) error {
	if err := p.send(command); err != nil {
		return err
	}
	for {
		select {
		case reply := <-p.replies:
			if reply.Error != nil {
				return fmt.Errorf("%s: %s", command["do"], reply.Error.Message)
			}
			if reply.ID == p.lastID {
				return nil
			}
		case <-ctx.Done():
			return fmt.Errorf("%s: no reply", command["do"])
		}
	}
}

// startBalancer returns the address of a balancer that sends its connections to these nodes in turn, and then to the last.
func startBalancer(t *testing.T, backends ...*node) string {
	listener, err := net.Listen("tcp", netip.AddrPortFrom(clientAddr, 0).String())
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for turn := 0; ; turn++ {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(conn, netip.AddrPortFrom(backends[min(turn, len(backends)-1)].addr, 4222))
		}
	}()
	return listener.Addr().String()
}
