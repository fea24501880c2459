package publish

import (
	"encoding/json"
	"math/big"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A counter is the last message of a subject in a stream with allow_msg_counter.
type counter struct {
	total *big.Int
	// sources holds the total that each subject of each source stream has contributed.
	sources map[string]map[string]string
}

// readCounter returns the counter in m, which is zero if m is nil.
func readCounter(m *record.Message) (c counter, err *jsapi.Error) {
	if m == nil {
		return counter{total: new(big.Int)}, nil
	}
	c.total = readTotal(m.Payload)
	sources, _ := jsapi.HeaderGet(m.Header, jsapi.HdrCounterSources)
	if c.total == nil || (len(sources) > 0 && json.Unmarshal(sources, &c.sources) != nil) {
		return counter{}, jsapi.NewError(jsapi.CodeMessageCounterBroken)
	}
	return c, nil
}

// readTotal returns the number in the payload of a counter, or nil.
func readTotal(payload []byte) *big.Int {
	var body struct {
		Value string `json:"val"`
	}
	if json.Unmarshal(payload, &body) != nil {
		return nil
	}
	total, _ := new(big.Int).SetString(body.Value, 10)
	return total
}

// checkIncrement validates a message with Nats-Incr, as far as that needs no state.
func (o *Op) checkIncrement() *jsapi.Error {
	switch {
	case !isInteger(o.parsed.Incr):
		return jsapi.NewError(jsapi.CodeMessageIncrInvalid)
	case !o.target.Config.AllowMsgCounter:
		return jsapi.NewError(jsapi.CodeMessageIncrDisabled)
	case len(o.payload) > 0:
		return jsapi.NewError(jsapi.CodeMessageIncrPayload)
	case len(o.parsed.Rollup) > 0 || o.parsed.HasExpectation():
		return jsapi.NewError(jsapi.CodeMessageIncrInvalid)
	}
	return nil
}

// applyIncrement adds Nats-Incr to the total in last, the counter's last message or nil, and makes the sum the payload.
func (o *Op) applyIncrement(last *record.Message) *jsapi.Error {
	by, ok := new(big.Int).SetString(string(o.parsed.Incr), 10)
	if !ok {
		return jsapi.NewError(jsapi.CodeMessageIncrMissing)
	}
	c, err := readCounter(last)
	if err != nil {
		return err
	}
	c.total.Add(c.total, by)
	return o.setCounter(c)
}

// setCounter writes a counter into the message. It overwrites a client's Nats-Counter-Sources, because a malformed value
// would break the counter.
func (o *Op) setCounter(c counter) *jsapi.Error {
	o.ack.Value = c.total.String()
	o.holdsTotal = true
	o.payload = []byte(`{"val":"` + o.ack.Value + `"}`)
	if len(c.sources) == 0 {
		o.header = jsapi.HeaderRemove(o.header, jsapi.HdrCounterSources)
	} else {
		sources, _ := json.Marshal(c.sources) // maps of strings cannot fail
		o.header = jsapi.HeaderSet(o.header, jsapi.HdrCounterSources, string(sources))
	}
	if limit := o.target.MaxPayload; limit() > 0 && len(o.header)+len(o.payload) > limit() {
		return jsapi.NewError(jsapi.CodeStreamMessageExceedsMaximum)
	}
	return o.checkSize()
}

// CountSourced returns the header and payload that a stream with allow_msg_counter stores for a message of a source,
// whose header has Nats-Stream-Source. The counter changes by the difference to that source's previous total, so it stays
// correct even if the source has lost messages.
func (t *Target) CountSourced(s *plan.Stream, m *record.Message) (header, payload []byte, err *jsapi.Error) {
	if by, _ := jsapi.HeaderGet(m.Header, jsapi.HdrIncr); len(by) == 0 {
		return nil, nil, jsapi.NewError(jsapi.CodeMessageIncrMissing)
	}
	c, err := readCounter(lastMessage(s, m.Subject))
	total := readTotal(m.Payload)
	if err != nil || total == nil {
		return nil, nil, jsapi.NewError(jsapi.CodeMessageCounterBroken)
	}
	const subjectField = 4 // after the stream, the sequence, the filter and the transform
	source, _ := jsapi.HeaderGet(m.Header, jsapi.HdrStreamSource)
	fields := append(strings.Split(string(source), " "), m.Subject) // the last one counts if the header has no subject
	stream, subject := fields[0], fields[min(subjectField, len(fields)-1)]
	if c.sources == nil {
		c.sources = make(map[string]map[string]string)
	}
	if c.sources[stream] == nil {
		c.sources[stream] = make(map[string]string)
	}
	by := new(big.Int).Set(total)
	if previous, ok := new(big.Int).SetString(c.sources[stream][subject], 10); ok {
		by.Sub(by, previous)
	}
	c.sources[stream][subject] = total.String()
	c.total.Add(c.total, by)
	o := &Op{target: t, subject: m.Subject, header: jsapi.HeaderSet(m.Header, jsapi.HdrIncr, by.String())}
	err = o.setCounter(c)
	return o.header, o.payload, err
}

// isInteger reports whether v is a decimal number of any size, with or without a sign.
func isInteger(v []byte) bool {
	if v[0] == '+' || v[0] == '-' {
		v = v[1:]
	}
	for _, c := range v {
		if c < '0' || c > '9' {
			return false
		}
	}
	return len(v) > 0
}
