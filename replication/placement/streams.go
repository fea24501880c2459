package placement

import (
	"cmp"
	"math"
	"slices"
)

// This file requests stream moves. They empty the retiring groups, and even out the bytes and message rates of the others.

// A measure is a quantity by which the streams are spread over the groups.
type measure int

const (
	byBytes measure = iota
	byRate
	measures // the number of measures
)

const (
	// A group starts to shed streams above shedAbove times the mean, and continues down to shedUntil times the mean.
	shedAbove = 1.15
	shedUntil = 1.05
	// pauseDivisor: after a stream move, a group's figures are trusted again after Settings.Stable divided by it.
	pauseDivisor = 12
	// sampleDivisor: the rate that a new leader reports is trusted after Settings.Window divided by it.
	sampleDivisor = 5
)

func (m measure) of(g *group) float64 {
	if m == byBytes {
		return float64(g.Load.Bytes)
	}
	return g.Load.Rate
}

// significant reports whether a group has enough of a measure for a move to be worth its cost.
func (r *round) significant(g *group, m measure) bool {
	if m == byBytes {
		return r.scaledOut() && g.Load.Bytes >= r.MinBytes
	}
	return g.Load.Rate >= r.MinRate && r.Now.Sub(g.memory.ledSince) >= r.Window/sampleDivisor
}

// opening reports whether a group is about to take streams, but its stored row does not say so yet.
func (g *group) opening() bool {
	return !g.retired && g.newRow.State != Retiring && g.Row.State != Open
}

// moveStreams asks for the stream moves that empty the retiring groups and even out the others.
func (r *round) moveStreams() {
	var open []*group
	for _, g := range r.groups {
		if g.opening() {
			return // it is about to be the best target
		}
		if g.newRow.State == Open && g.Load != nil {
			open = append(open, g)
		}
	}
	if len(open) == 0 {
		return
	}
	emptying := false
	for _, g := range r.groups {
		if g.Row.State == Retiring && g.newRow.State == Retiring && g.Load != nil && !g.Empty && !g.retired {
			emptying = r.emptyGroup(g, open) || emptying
		}
	}
	if (r.scaledOut() || r.SpreadByRate) && !emptying {
		r.evenStreams(open)
	}
}

// mayMoveStreams reports whether a stream move out of a group may be requested. If the last request moved nothing, as when
// every stream is resting or too large, the next one waits.
func (r *round) mayMoveStreams(g *group) bool {
	return g.isIdle() && (g.Load.Units != g.memory.units || r.Now.Sub(g.memory.asked) >= r.Stable)
}

func (r *round) requestStreamMove(from, to *group, move StreamMove) {
	move.From, move.To = from.newRow.Group, to.newRow.Group
	r.streamMoves = append(r.streamMoves, move)
	from.memory.asked, from.memory.units = r.Now, from.Load.Units
	for _, g := range []*group{from, to} {
		g.moving, g.memory.moved = true, r.Now
	}
}

// freeSpace returns how many bytes the nodes of a group can take from another one, within a fraction of their disks. A
// node that holds both groups needs the space only during the move.
func (g *group) freeSpace(from *group, limit float64) int64 {
	space := int64(math.MaxInt64)
	for _, n := range g.desired {
		if slices.Contains(from.desired, n) {
			space = min(space, n.freeSpace(repairLimit))
		} else {
			space = min(space, n.freeSpace(limit))
		}
	}
	return space
}

// emptyGroup moves streams of a retiring group to the smallest open group that is free. It reports whether any has the
// space.
func (r *round) emptyGroup(g *group, open []*group) bool {
	var best *group
	possible := false
	for _, to := range open {
		if to.freeSpace(g, repairLimit) < g.Data {
			continue
		}
		possible = true
		if to.isIdle() && (best == nil || to.Load.Bytes < best.Load.Bytes) {
			best = to
		}
	}
	switch {
	case !possible:
		g.newRow.Waiting = cmp.Or(g.newRow.Waiting, "no other group has the disk space for its streams")
	case best != nil && r.mayMoveStreams(g):
		r.requestStreamMove(g, best, StreamMove{All: true})
	}
	return possible
}

// evenStreams moves streams from the groups that are far above the mean to those that are below it.
func (r *round) evenStreams(open []*group) {
	var mean [measures]float64
	for m := range measures {
		for _, g := range open {
			mean[m] += m.of(g) / float64(len(open))
		}
		for _, g := range open {
			bound := shedAbove
			if g.memory.shedding[m] {
				bound = shedUntil
			}
			g.memory.shedding[m] = r.significant(g, m) && m.of(g) > bound*mean[m]
		}
	}
	for m := range measures {
		slices.SortStableFunc(open, func(a, b *group) int { return cmp.Compare(m.of(a), m.of(b)) })
		for _, from := range slices.Backward(open) {
			if from.memory.shedding[m] && from.Load.Units > 1 && r.loadIsCurrent(from) && r.mayMoveStreams(from) {
				r.shedStreams(from, open, m, mean[m])
			}
		}
	}
}

// loadIsCurrent reports whether a group's last stream move is old enough for its Load to be trusted.
func (r *round) loadIsCurrent(g *group) bool {
	return r.Now.Sub(g.memory.moved) > r.Stable/pauseDivisor
}

// shedStreams moves part of a group's excess to the first of the groups that can take it. They are sorted by the measure.
func (r *round) shedStreams(from *group, open []*group, m measure, mean float64) {
	for _, to := range open {
		amount := min(m.of(from)-mean, mean-m.of(to))
		if amount <= 0 {
			return
		}
		bytes, space := amount/m.of(from)*float64(from.Data), float64(to.freeSpace(from, balanceLimit))
		if !r.loadIsCurrent(to) || !to.isIdle() || space < min(bytes, float64(r.MinBytes)) {
			continue
		}
		if space < bytes { // nearly full nodes get there in smaller steps
			amount *= space / bytes
		}
		move := StreamMove{Rate: amount}
		if m == byBytes {
			move = StreamMove{Bytes: max(1, int64(amount))}
		}
		if space < float64(from.Data) { // the source may otherwise pick a stream that is larger than the amount
			move.MaxBytes = max(1, int64(space/float64(from.Data)*float64(from.Load.Bytes)))
		}
		r.requestStreamMove(from, to, move)
		return
	}
}
