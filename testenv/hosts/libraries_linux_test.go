package hosts

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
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
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "NATS_URL=" + urls, "NATS_TOKEN=" + clientToken,
		"PYTHONPATH=" + moduleRoot + "/clients/python/src",
	}
	log, err := os.Create(filepath.Join(os.Getenv(logsVariable), queue+"-"+strings.ReplaceAll(name, " ", "-")+".log"))
	must(t, err)
	defer log.Close()
	cmd.Stderr = log
	p, err := harness.StartProgram(cmd, queue)
	must(t, err)
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed

	must(t, p.Send(object{"do": "work", "tasks": []string{"echo"}}))
	return mover{name, func(ctx context.Context) error {
		_, err := p.Call(ctx, object{"do": "enqueue", "task": "echo", "args": object{"value": 1}, "options": object{}})
		if err == nil {
			_, err = p.Call(ctx, object{"do": "result", "handle": p.LastID})
		}
		return err
	}}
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
