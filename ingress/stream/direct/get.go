package direct

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A Client is where the replies to one request go.
type Client interface {
	// Send sends a reply now or not at all. With link.ErrDown and link.ErrOverflow a later call may succeed.
	Send(header, body []byte) error
	// Receiver returns the subscription that the replies reach, for the pacer.
	Receiver() (account, inbox string)
	// NoResponders replies that the stream does not exist.
	NoResponders()
	// Hold takes back a request that this leader cannot answer. Nothing was sent.
	Hold()
}

// Request is a direct get.
type Request struct {
	Client       Client
	Header, Body []byte
	// LastFor is the subject that was appended to the request's own, if any.
	LastFor string
}

// outcome says what a get needs after a step.
type outcome uint8

const (
	finished   outcome = iota
	proceed            // another step, now
	yield              // another turn
	needsRoom          // in the pacer, the link or the memory for multi_last; or a valid lease
	needsApply         // of an envelope that the store has committed
	needsRead          // whose end resumes the get
)

// get is a request in progress.
type get struct {
	e      *Scheduler
	st     *leader.Stream
	client Client
	q      jsapi.MsgGetRequest
	step   func(*get, *plan.Stream) outcome

	found  *record.Message // read and not sent yet
	status string          // the reply of stepStatus
	batch  *batch          // nil if one message is asked for

	began   bool      // a message was sent
	reading bool      // a plan.Read is in progress
	cost    int       // what it counts in Scheduler.waiting; 0 until it first waits
	stalled time.Time // since when it needs room
}

// begin chooses the first step.
func (g *get) begin(r *Request) {
	switch status := parse(r, &g.q); {
	case status != "":
		g.fail(status)
	case len(g.q.MultiLastFor) > 0:
		g.batch, g.step = newBatch(&g.q), (*get).stepSnapshot
	case g.q.Batch != 0:
		g.batch, g.step = newBatch(&g.q), (*get).stepCount
	default:
		g.step = (*get).stepFind
	}
}

// fail makes a status the last reply.
func (g *get) fail(status string) outcome {
	g.status, g.step = status, (*get).stepStatus
	return proceed
}

func (g *get) stepStatus(*plan.Stream) outcome {
	return g.finish(jsapi.AppendStatusLine(g.e.header[:0], g.status))
}

// finish closes the header block of a status and sends it. It is small, so it does not wait for the pacer.
func (g *get) finish(header []byte) outcome {
	if o := g.e.send(g, jsapi.EndHeader(header), nil); o != proceed {
		return o
	}
	return finished
}

// stepFind finds the message of a request for one.
func (g *get) stepFind(s *plan.Stream) outcome {
	if !g.e.room(g) {
		return needsRoom
	}
	g.step = (*get).stepSendOne
	switch q := &g.q; {
	case q.LastFor != "" && !jsapi.HasWildcards(q.LastFor):
		g.found = s.CommittedLast(q.LastFor)
	case q.Seq > 0 && q.NextFor == "":
		g.found = s.Get(q.Seq)
	default:
		return g.read(s.Read, &plan.Read{Run: func(s *plan.Stream) { g.found = api.Find(s, q) }})
	}
	return proceed
}

func (g *get) stepSendOne(s *plan.Stream) outcome {
	m := g.found
	if m == nil {
		return g.fail(jsapi.StatusMsgNotFound)
	}
	if m.Seq > s.Applied().LastSeq {
		return needsApply // or a later read could miss it
	}
	var header []byte
	if !g.q.NoHeaders {
		header = jsapi.EndHeader(appendHeader(g.e.header[:0], g.st.Row.Name, m))
	}
	switch o := g.e.sendMessage(g, header, m); {
	case o == needsRoom: // it is read again, so that waiting requests hold no messages
		g.found, g.step = nil, (*get).stepFind
		return o
	case o == proceed && g.status == "":
		return finished
	default:
		return o
	}
}

// read starts r, and continues the get with its current step afterwards.
func (g *get) read(start func(*plan.Read), r *plan.Read) outcome {
	inline, done := true, r.Done
	r.Optional, g.reading = true, true
	r.Done = func(err error) {
		g.reading = false
		if err != nil {
			g.fail(jsapi.StatusTooManyRequests) // plan.ErrBusy; any other error ends the term, and nothing is sent
		} else if done != nil {
			done(nil)
		}
		if !inline {
			g.e.enqueue(g)
		}
	}
	start(r)
	inline = false
	if g.reading {
		return needsRead
	}
	return proceed
}
