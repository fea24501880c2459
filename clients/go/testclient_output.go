package holdfast

import (
	"encoding/base64"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

// memoryOutput is the output of a job in a test client. Positions count from 1.
type memoryOutput struct {
	lines []outputLine
	// open has the first position of each scope that is neither kept nor void. That of the run has the name "".
	open map[string]uint64
	keys map[string]bool
	// run is the run that has replied last, and received the number of its lines.
	run, received int
	incomplete    bool
	// cancelled keeps the lines of the tries that the job's cancel has ended, since none replaces them.
	cancelled bool
}

// apply stores the lines of a reply that holds the lease.
func (o *memoryOutput) apply(sent *loop.Reply, run int) {
	if o.open == nil {
		o.open, o.keys = map[string]uint64{}, map[string]bool{}
	}
	if run != o.run {
		o.voidOpenScopes()
		o.run, o.received = run, 0
	}
	data, _ := base64.StdEncoding.DecodeString(sent.Header(loop.HeaderOutput))
	carried, _ := decode[struct {
		At    int
		Lines []outputLine
		Keep  []string
	}](data)
	if carried.At > o.received {
		o.add(outputLine{Type: outputGap}, 0)
	}
	for i, line := range carried.Lines {
		isOfStep := func(next outputLine) bool { return next.Step == line.Step }
		voidsLastTry := o.cancelled && line.Type == outputVoid && !slices.ContainsFunc(carried.Lines[i+1:], isOfStep)
		if carried.At+i >= o.received && !voidsLastTry {
			o.add(line, jobOf(sent).Attempt)
		}
	}
	o.received = max(o.received, carried.At+len(carried.Lines))
	for _, step := range carried.Keep {
		delete(o.open, step)
	}
}

func (o *memoryOutput) add(line outputLine, attempt int) {
	line.Position = uint64(len(o.lines) + 1)
	switch from := o.open[line.Step]; {
	case o.keys[line.Once], line.Type == outputVoid && from == 0:
		return
	case line.Type == outputVoid:
		line.From = from
		delete(o.open, line.Step)
	case line.Type == outputGap:
		o.incomplete = true
	case line.Topic == topicLog:
		line.Attempt = attempt
	case line.Once != "":
		o.keys[line.Once] = true
	case from == 0:
		o.open[line.Step] = line.Position
	}
	o.lines = append(o.lines, line)
}

func (o *memoryOutput) voidOpenScopes() {
	for _, step := range slices.Sorted(maps.Keys(o.open)) {
		o.add(outputLine{Type: outputVoid, Step: step}, 0)
	}
}

func (o *memoryOutput) end(state string) {
	if state == stateDone {
		delete(o.open, "")
	}
	if state != stateCancelled {
		o.voidOpenScopes()
	}
}

// readOutput returns all lines after a position as one page. It fails where a server would wait.
func (j *memoryJob) readOutput(after uint64, topics []string) (*outputPage, error) {
	page := &outputPage{Seq: j.Seq, Next: uint64(len(j.output.lines))}
	if after > page.Next {
		after, page.Gap = 0, true
	}
	for _, line := range j.output.lines[after:] {
		if line.Type != "" || len(topics) == 0 || slices.Contains(topics, line.Topic) {
			page.Lines = append(page.Lines, line)
		}
	}
	if j.ended() {
		page.End, page.Incomplete = &outcome{State: j.State}, j.output.incomplete
	} else if len(page.Lines) == 0 {
		return nil, errors.New("holdfast: the job has not ended, and has no more output; call Drain before Follow")
	}
	return page, nil
}
