package discovery

import (
	"net"
	"regexp"
	"strings"

	"go.uber.org/zap"
)

// Serf and memberlist report events only as log lines. This file recognizes, by their text, the lines that libraryLog.Write
// (log.go) should log at a lower level or with a field.

// failedSend matches a line about a packet that the network did not take. Its group is the destination.
var failedSend = regexp.MustCompile(`^memberlist: Failed to (?:send|forward) .* write udp \S+->(\S+): `)

// unreachableField returns the field by which the node's log filter recognizes repeats, if a line is about a failed send.
func unreachableField(text string) []zap.Field {
	if m := failedSend.FindStringSubmatch(text); m != nil {
		return []zap.Field{zap.String("unreachable", m[1])}
	}
	return nil
}

// isRoutine reports whether a warning or error of Serf or memberlist is a normal part of starting or stopping a node.
func (l *libraryLog) isRoutine(text string) bool {
	has := func(prefix string) bool { return strings.HasPrefix(text, prefix) }
	switch {
	case has("serf: Shutdown without a Leave"): // a node that stops remains a member
		return true
	case has("serf: Failed to re-join any previously known node"): // reportJoin warns if the node stays alone
		return true
	case has("memberlist: Failed fallback TCP ping"): // one failed probe, for which memberlist has a line at info
		return true
	case strings.Contains(text, net.ErrClosed.Error()): // this node's own sockets, during its shutdown
		return true
	case has("memberlist: Refuting "): // the others still remember this node's previous process
		return l.isRestarting(l.self)
	}
	for _, prefix := range []string{"memberlist: Push/Pull with ", "memberlist: Was able to connect to "} {
		if rest, ok := strings.CutPrefix(text, prefix); ok {
			node, _, _ := strings.Cut(rest, " ")
			return l.isRestarting(node) || l.isRestarting(l.self)
		}
	}
	return false
}

func (l *libraryLog) isRestarting(node string) bool { return l.restarting != nil && l.restarting(node) }
