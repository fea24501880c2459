package main

import (
	"strconv"
	"strings"
	"time"
)

const (
	// maxMsgs is more than any system takes in a second of a measurement, which ends by time.
	maxMsgs = 2_000_000
	// minFill is the fewest messages that are filled in to be consumed.
	minFill = 1_000
	// fillTime bounds filling in, as a multiple of the length of a measurement.
	fillTime = 3
)

// A work is what is measured: one row of the table.
type work struct {
	name  string // for --work
	title string
	mode  string // of jsbench
	flags string // of jsbench, without the amount and the servers

	// The amount is one of these two, at scale 1.
	length float64 // as a share of --duration
	msgs   int     // the title may show it with %s

	latency   bool // the median latency is compared instead of the rate
	clustered bool // not on a single node
	secure    bool // on clusters that encrypt the traffic between nodes
	noDefault bool // not on JetStream default, to save time
}

// scaled returns the work with its number of messages multiplied.
func (w *work) scaled(scale float64) work {
	out := *w
	if w.msgs > 0 {
		out.msgs = max(int(float64(w.msgs)*scale), 1)
		out.title = strings.Replace(w.title, "%s", count(out.msgs), 1)
	}
	return out
}

// runsOn says whether the work is measured on a system.
func (w *work) runsOn(k kind, nodes int) bool {
	if nodes == 1 && w.clustered {
		return false
	}
	return k != streamDefault || !w.noDefault
}

// modeConsume is the mode of jsbench whose messages are filled in before the clock starts.
const modeConsume = "consume"

// A pace is what is known of how fast a system is, in messages a second; 0 is unknown.
type pace struct{ publish, consume float64 }

// args are the arguments of jsbench, without those that say where. target is how long a work of length 1 takes.
func (w *work) args(target time.Duration, p pace) []string {
	out := append([]string{w.mode}, strings.Fields(w.flags)...)
	if w.msgs > 0 {
		return append(out, "--msgs", strconv.Itoa(w.msgs))
	}
	target = time.Duration(float64(target) * w.length)
	if w.mode == modeConsume {
		return append(out, "--msgs", strconv.Itoa(fill(target, p)))
	}
	msgs := max(maxMsgs*target.Seconds(), maxMsgs)
	return append(out, "--msgs", strconv.Itoa(int(msgs)), "--max-duration", target.String())
}

// fill is how many messages are filled in: what is consumed within target, unless filling takes too long.
func fill(target time.Duration, p pace) int {
	consume := p.consume
	if consume == 0 {
		consume = p.publish
	}
	n := min(consume, p.publish*fillTime) * target.Seconds()
	return max(int(n), minFill)
}
