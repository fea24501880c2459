package link

import (
	"bytes"
	"slices"
	"strings"
	"time"
)

// appendGroups appends the queue groups that subscribe to subject, each once. found is false without any subscriber.
func (t *table) appendGroups(groups []string, subject string) (_ []string, found bool) {
	if strings.HasPrefix(subject, serviceReply) {
		return groups, true // the hub picks the groups in the importing account
	}
	collect := func(l listeners) {
		found = found || !l.isEmpty()
		groups = append(groups, l.queues...)
	}
	t.mu.RLock()
	collect(t.subs.literal[subject])
	t.subs.wild.eachMatch(subject, collect)
	t.mu.RUnlock()
	slices.Sort(groups)
	return slices.Compact(groups), found
}

// eachMatch calls f for the subscriptions that match a literal subject.
func (l *level) eachMatch(subject string, f func(listeners)) {
	if l.rest != nil {
		f(l.rest.subs)
	}
	token, rest, more := strings.Cut(subject, ".")
	for _, n := range [...]*node{l.star, l.tokens[token]} {
		switch {
		case n == nil:
		case more:
			n.next.eachMatch(rest, f)
		default:
			f(n.subs)
		}
	}
}

// deferred holds messages whose subject had no known subscriber. A request and the subscription to its reply arrive on
// different connections, so a queue subscription may be in transit. The hub sends it before its next PONG.
type deferred struct {
	frames   []*frame       // oldest first
	subjects map[string]int // frames by subject; later messages queue behind them
	bytes    int
	small    int    // the part of bytes that counts in the reserve
	total    uint64 // frames ever deferred
}

// routeToGroups adds the queue groups of its subject to f. It returns false if f must be deferred. The lock is held.
func (o *outbox) routeToGroups(f *frame) bool {
	if o.groups == nil || f.queue != "" {
		return true
	}
	return o.up && o.later.subjects[f.subject] == 0 && o.nameGroups(f)
}

// nameGroups sets f.queue to the subject's queue groups, and reports whether it has a subscriber. The lock is held.
func (o *outbox) nameGroups(f *frame) bool {
	groups, found := o.groups.appendGroups(o.names[:0], f.subject)
	o.names = groups
	// Half of the line is left to the hub, which adds account and origin on a route.
	room := o.maxLine/2 - f.lineLen()
	for i, name := range groups {
		room -= len(name) + 1
		if room < 0 {
			o.stats.GroupsOmitted += uint64(len(groups) - i)
			groups = groups[:i]
			break
		}
	}
	f.queue = strings.Join(groups, " ")
	return found
}

// deferFrame keeps a copy of f until the next PONG. The lock is held.
func (o *outbox) deferFrame(f *frame) {
	d := &o.later
	if d.subjects == nil {
		d.subjects = make(map[string]int)
	}
	kept := *f
	kept.ack = bytes.Clone(f.ack)
	kept.header = bytes.Clone(f.header)
	kept.body = bytes.Clone(f.body)
	d.frames = append(d.frames, &kept)
	d.total++
	d.adjustCounts(&kept, 1)
	if len(d.frames) == 1 && o.up {
		o.appendPing(time.Now(), nil)
	}
}

func (d *deferred) adjustCounts(f *frame, delta int) {
	size := delta * (f.lineLen() + f.size())
	d.bytes += size
	if f.isSmall() {
		d.small += size
	}
	d.subjects[f.subject] += delta
	if d.subjects[f.subject] == 0 {
		delete(d.subjects, f.subject)
	}
}

// sendDeferred buffers the deferred frames up to number upTo, counted as in deferred.total. The lock is held.
func (o *outbox) sendDeferred(upTo uint64) {
	d := &o.later
	n := len(d.frames) - int(d.total-upTo)
	if n <= 0 {
		return
	}
	for _, f := range d.frames[:n] {
		d.adjustCounts(f, -1)
		o.nameGroups(f)
		o.appendFrame(f)
	}
	d.frames = slices.Delete(d.frames, 0, n)
	if len(d.frames) > 0 {
		o.appendPing(time.Now(), nil)
	}
}

func (o *outbox) hasDeferred() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.later.frames) > 0
}
