package systemd

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"
	"unicode"

	"go.uber.org/zap"
)

const (
	startingPoll = 250 * time.Millisecond
	runningPoll  = time.Second
	// peerWait is how long peers must be missing before a start completes without them. It covers the time to find
	// running peers, and an election among them.
	peerWait = 5 * time.Second
	// sendTimeout bounds the wait for a service manager whose queue is full.
	sendTimeout = time.Second
	// maxStatus keeps a message below the 4,096 bytes that systemd accepts.
	maxStatus = 1024
)

// Node is the state that Report reads.
type Node struct {
	// Readiness lists the reasons why the node does not serve.
	Readiness func() []string
	// LacksPeers reports whether the node cannot become ready until other nodes start.
	LacksPeers func(context.Context) bool
	// Stopping reports whether the shutdown has begun.
	Stopping func() bool
}

// Report sends each change of the node's state to the socket, until ctx ends.
func Report(ctx context.Context, socket string, node Node, log *zap.Logger) {
	r := reporter{node: node, hadPeers: time.Now()}
	sent, warned := "", false
	for {
		message := r.describeState(ctx)
		if message != sent {
			err := send(socket, message)
			if err == nil {
				sent = message
			} else if !warned {
				warned = true
				log.Warn("cannot notify systemd, so its start may not complete; check NOTIFY_SOCKET", zap.Error(err))
			}
		}
		pause := startingPoll
		if r.started {
			pause = runningPoll
		}
		select {
		case <-ctx.Done():
			_ = send(socket, "STATUS=") // systemd would keep showing the last one
			return
		case <-time.After(pause):
		}
	}
}

type reporter struct {
	node     Node
	hadPeers time.Time // when the node last did not lack peers
	started  bool
}

// describeState returns the whole state, so that any message replaces a lost one. systemd ignores a repeated READY=1.
func (r *reporter) describeState(ctx context.Context) string {
	reasons := r.node.Readiness()
	if len(reasons) == 0 {
		r.started = true
		return "READY=1\nSTATUS=Ready"
	}
	status := "STATUS=Waiting: " + toOneLine(strings.Join(reasons, "; "))
	if r.node.Stopping() {
		return status // STOPPING=1 would stop the unit of an application that runs a node as its child
	}
	if !r.started && !r.node.LacksPeers(ctx) {
		r.hadPeers = time.Now()
	}
	r.started = r.started || time.Since(r.hadPeers) >= peerWait
	if r.started {
		return "READY=1\n" + status
	}
	return status
}

// toOneLine keeps a name in the text from being read as another assignment.
func toOneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text[:min(len(text), maxStatus)])
}

// send connects for each message, because systemd may have been executed again since the last one.
func send(socket, message string) error {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return err
	}
	err = conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	if err == nil {
		_, err = conn.Write([]byte(message))
	}
	return errors.Join(err, conn.Close())
}
