package output

import "slices"

const (
	maxKeys = 10_000
	// maxOpenBytes keeps a head within the size of a row.
	maxOpenBytes = 16 << 10
)

// The reasons of gaps, other than for invalid lines.
const (
	reasonWorker = "the worker has dropped lines"
	reasonKeys   = "the workflow has emitted 10,000 values outside steps: emit in a step, or restart"
	reasonSteps  = "the names of the open steps exceed 16 KiB"
	reasonFull   = "unfinished jobs fill the queue's space for output: check its quota and the free disk space"
)

// Run identifies a delivery.
type Run struct{ Consumer, ConsumerSeq uint64 }

// Effect is what a reply has done to its job, as far as that matters for the output.
type Effect uint8

// The effects of a reply.
const (
	Continued Effect = iota
	Failed
	Finished
	Restarted
)

// Reply is an accepted reply of the lease's holder.
type Reply struct {
	Run     Run
	Attempt uint64
	// Header is the value of its Header, or nil.
	Header []byte
	// Unsaved is set if the steps that it should save were not saved.
	Unsaved bool
	Effect  Effect
	// Cancelled is set if the job was cancelled. The lines of the tries that this has ended stay, since none replaces them.
	Cancelled bool
	// Limit is the most bytes that the queue's output may take now.
	Limit uint64
}

// appender holds the state of one Append.
type appender struct {
	*editor
	reply   *Reply
	keys    []byte          // those of the job, once a line has needed them
	known   map[string]bool // the same as a set
	dropped string
}

// Append stores the lines of a reply, and ends the scopes that it keeps or voids. If it drops lines, it returns the reason.
func (s *Store) Append(seq uint64, r *Reply, now int64) (dropped string) {
	a := appender{editor: s.edit(seq, now), reply: r}
	if a.run != r.Run {
		a.voidOpenScopes()
		a.run, a.received = r.Run, 0
	} else if r.Header == nil && r.Effect == Continued {
		return ""
	}
	if a.ended == 0 {
		a.flags |= flagPending
	}
	if r.Header != nil {
		a.addBatch()
	}
	switch r.Effect {
	case Failed:
		a.voidOpenScopes()
	case Finished:
		a.closeScope("")
		a.voidOpenScopes()
		a.deleteKeys()
		a.flags |= flagFinished
	case Restarted:
		a.voidOpenScopes()
		a.beginRound()
	case Continued:
	}
	a.save()
	return a.dropped
}

func (a *appender) addBatch() {
	b, reason := parseHeader(a.reply.Header)
	a.dropFor(reason)
	if b.At > a.received {
		a.addGap(reasonWorker)
		a.received = b.At
	}
	for i := a.received - b.At; i < uint64(len(b.Lines)); i++ {
		a.received++
		switch l := &b.Lines[i]; l.Type {
		case typeVoid:
			isOfStep := func(next sentLine) bool { return next.Step == l.Step }
			if !a.reply.Cancelled || slices.ContainsFunc(b.Lines[i+1:], isOfStep) {
				a.voidScope(l.Step)
			}
		case typeGap:
			a.addGap(reasonWorker)
		default:
			a.dropFor(a.addValue(l))
		}
	}
	if len(a.keys) > 0 {
		a.store.keysOf(a.head).Put(a.keys)
	}
	if !a.reply.Unsaved {
		for _, step := range b.Keep {
			a.closeScope(step)
		}
	}
}

// dropFor adds a gap, unless the reason is empty.
func (a *appender) dropFor(reason string) {
	if reason != "" {
		a.dropped = reason
		a.addGap(reason)
	}
}

// addValue stores a line with a value, or returns the reason why it cannot.
func (a *appender) addValue(sent *sentLine) (reason string) {
	reason = sent.check()
	if reason != "" || a.hasKey(sent.Once) {
		return reason
	}
	opens := sent.hasScope() && a.findScope(sent.Step) < 0
	size := uint64(lineBytes + len(sent.Topic) + len(sent.Step) + len(sent.Value) + len(sent.Once))
	switch {
	case sent.Once != "" && len(a.known) >= maxKeys:
		return reasonKeys
	case opens && a.openBytes()+len(sent.Step) > maxOpenBytes:
		return reasonSteps
	case !a.makeSpace(size, a.reply.Limit):
		return reasonFull
	}
	line := sent.complete(a.reply.Attempt, uint64(a.now.Milliseconds()))
	a.addLine(&line)
	if opens {
		a.open = append(a.open, scope{step: line.Step, from: line.Position})
	}
	if sent.Once != "" {
		a.known[sent.Once] = true
		a.keys = append(a.keys, sent.Once...)
		a.keyBytes += keySize
	}
	return ""
}

func (a *appender) hasKey(key string) bool {
	if key != "" && a.known == nil {
		a.keys = a.store.keysOf(a.head).Get()
		a.known = make(map[string]bool, len(a.keys)/keySize)
		for stored := range slices.Chunk(a.keys, keySize) {
			a.known[string(stored)] = true
		}
	}
	return a.known[key]
}
