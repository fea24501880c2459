package ingress

import "strings"

// publishReserve admits publishes to a full queue, so that a flood does not get other clients rejected. Each stream
// gets a small share of it, and beyond that each client gets one message. It starts afresh when the queue is emptied.
type publishReserve struct {
	used    int
	streams map[*stream]int // bytes admitted
	clients map[string]bool // by reply subject up to the last token
}

const (
	// reserveShare is the ratio of a queue's limit to its reserve, and of the reserve to one stream's share.
	reserveShare = 8
	// reserveMargin keeps large messages from using up the reserve: it must have this many times their size free.
	reserveMargin = 4
)

// admit decides about a publish that would take a queue past its limit.
func (r *publishReserve) admit(ev *event, size, limit int) bool {
	reserve := limit / reserveShare
	if r.used+size > reserve {
		return false
	}
	if r.streams == nil {
		r.streams, r.clients = make(map[*stream]int), make(map[string]bool)
	}
	if r.streams[ev.stream]+size > reserve/reserveShare {
		client := ev.msg.Reply[:max(strings.LastIndexByte(ev.msg.Reply, '.'), 0)]
		if r.clients[client] || r.used+size*reserveMargin > reserve {
			return false
		}
		r.clients[client] = true
	}
	r.used += size
	r.streams[ev.stream] += size
	return true
}
