package source

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nuid"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// origin is the configuration of a mirror or of one source, prepared for use. It does not change.
type origin struct {
	*jsapi.StreamSource

	mirror bool
	key    uint64
	// label and selection are the parts of Nats-Stream-Source before and after the sequence.
	label, selection string
	filters          []string
	transforms       []*jsapi.Transform
	// consumer is the name that the feed asks for. An origin that removes delivered messages makes it durable.
	consumer string
	metadata map[string]string // of the consumer; it tells the origin's operator who copies
}

// originsOf returns the origins of a stream in the order of its configuration.
func originsOf(st *leader.Stream, cfg *jsapi.StreamConfig) []*origin {
	sources, name, tag := cfg.Sources, "JS_SRC_", "_nats.src."
	if cfg.Mirror != nil {
		sources, name, tag = []*jsapi.StreamSource{cfg.Mirror}, "JS_MIRROR_", "_nats.mirror."
	}
	metadata := map[string]string{tag + "stream": cfg.Name, tag + "acc": st.Row.Account}
	if st.Target.Domain != "" {
		metadata[tag+"domain"] = st.Target.Domain
	}
	origins, uses := make([]*origin, len(sources)), make(map[string]int)
	for i, s := range sources {
		origins[i] = newOrigin(s)
		uses[origins[i].label]++
	}
	for _, o := range origins {
		id := st.Row.Account + " " + cfg.Name + " " + st.Identity() + " " + o.label
		if uses[o.label] > 1 { // otherwise the consumer, and what it holds back, outlasts a change of the filter
			id += " " + o.selection
		}
		o.consumer, o.metadata = name+leader.ShortHash(id), metadata
		o.mirror = cfg.Mirror != nil
		if o.mirror {
			o.key = mirrorKey
		}
	}
	return origins
}

func newOrigin(s *jsapi.StreamSource) *origin {
	o := &origin{StreamSource: s, label: s.Name}
	if s.External != nil {
		o.label += ":" + leader.ShortHash(s.External.APIPrefix)
	}
	if s.Consumer != nil {
		o.label += ":C=" + leader.ShortHash(s.Consumer.Name)
	}
	from, to := []string{cmp.Or(s.FilterSubject, ">")}, []string{">"}
	if s.FilterSubject != "" {
		o.filters = from
	}
	if len(s.SubjectTransforms) > 0 {
		from, to = nil, nil
		for _, t := range s.SubjectTransforms {
			from, to = append(from, cmp.Or(t.Source, ">")), append(to, cmp.Or(t.Destination, ">"))
			if transform, err := jsapi.ParseTransform(t.Source, t.Destination); err == nil { // otherwise it only filters
				o.transforms = append(o.transforms, transform)
			}
		}
		o.filters = from
	}
	oneField := strings.NewReplacer(" ", "", "\r", "", "\n", "")
	o.selection = oneField.Replace(strings.Join(from, "\f")) + " " + oneField.Replace(strings.Join(to, "\f"))
	o.key = keyOf(o.label, o.selection)
	return o
}

// keyOf returns the key of a source in the cursor row.
func keyOf(label, selection string) uint64 {
	sum := sha256.Sum256([]byte(label + " " + selection))
	return max(binary.BigEndian.Uint64(sum[:]), mirrorKey+1)
}

// transform returns the subject under which a message is stored.
func (o *origin) transform(subject string) string {
	for _, t := range o.transforms {
		if transformed, ok := t.Apply(subject); ok {
			return transformed
		}
	}
	return subject
}

// header returns the header with which a message is stored. Conditions and batches concerned only the origin.
func (o *origin) header(it *item) []byte {
	header := it.header
	if len(header) > 0 {
		header = jsapi.HeaderRemovePrefix(jsapi.HeaderRemovePrefix(header, "Nats-Expected-"), "Nats-Batch-")
	}
	if o.mirror {
		return header
	}
	value := o.label + " " + strconv.FormatUint(it.seq, 10) + " " + o.selection + " " + it.subject
	if it.identity != "" {
		value += " " + it.identity
	}
	const framing = len("NATS/1.0\r\n" + jsapi.HdrStreamSource + ": \r\n\r\n")
	out := make([]byte, 0, len(header)+len(value)+framing)
	if len(header) > 0 {
		header = jsapi.HeaderRemove(header, jsapi.HdrStreamSource)
	}
	return jsapi.EndHeader(jsapi.AppendHeader(jsapi.BeginHeader(out, header), jsapi.HdrStreamSource, value))
}

// api returns the subject of a consumer request to the origin.
func (o *origin) api(verb string, rest ...string) string {
	prefix := jsapi.DefaultPrefix
	if o.External != nil {
		prefix = cmp.Or(o.External.APIPrefix, prefix)
	}
	return strings.Join(append([]string{prefix, "CONSUMER", verb, o.Name}, rest...), ".")
}

// request is an API request that begins a session.
type request struct {
	subject      string
	header, body []byte
	deliver      string // the subject that the messages will come on
}

const (
	heartbeat = time.Second
	// inactiveThreshold is how long the origin keeps the consumer of a session that has ended.
	inactiveThreshold = 10 * time.Second
	// sourcingLevel is the API level of a server that knows the consumer setting "sourcing".
	sourcingLevel = "4"
	// maxFilterInSubject bounds a filter that is repeated in the subject of the request, where permissions can see it.
	maxFilterInSubject = 1024
)

// open returns the request for a consumer that continues at a cursor. A named consumer is reset to its ack floor.
func (o *origin) open(at cursor) request {
	header := jsapi.AppendHeader(jsapi.BeginHeader(nil, nil), jsapi.HdrRequiredLevel, sourcingLevel)
	if !o.mirror {
		header = jsapi.AppendHeader(header, jsapi.HdrStreamIdentity, at.identity)
	}
	r := request{}
	if c := o.Consumer; c != nil {
		r.subject, r.deliver = o.api("RESET", c.Name), c.DeliverSubject
	} else {
		cfg := o.consumerConfig(at)
		cfg.Name, cfg.Sourcing = o.consumer, true
		r = o.create(cfg)
	}
	r.header = jsapi.EndHeader(header)
	return r
}

// openLegacy is open for an origin before nats-server 2.14, which does not make the consumer's name unique itself.
func (o *origin) openLegacy(at cursor) request {
	cfg := o.consumerConfig(at)
	cfg.Name = o.consumer + "_" + nuid.Next()
	return o.create(cfg)
}

func (o *origin) create(cfg *jsapi.ConsumerConfig) request {
	r := request{subject: o.api("CREATE"), deliver: cfg.DeliverSubject}
	if f := cfg.FilterSubject; jsapi.ValidSubject(f) && len(f) <= maxFilterInSubject {
		r.subject = o.api("CREATE", cfg.Name, f)
	}
	r.body, _ = json.Marshal(jsapi.CreateConsumerRequest{Stream: o.Name, Config: *cfg}) // plain values cannot fail
	return r
}

func (o *origin) consumerConfig(at cursor) *jsapi.ConsumerConfig {
	prefix, kind := "$JS", ".S."
	if o.External != nil {
		prefix = cmp.Or(o.External.DeliverPrefix, prefix)
	}
	if o.mirror {
		kind = ".M."
	}
	cfg := &jsapi.ConsumerConfig{
		DeliverSubject: prefix + kind + nuid.Next(), AckPolicy: jsapi.AckNone, MaxDeliver: 1, Heartbeat: heartbeat,
		FlowControl: true, Direct: true, InactiveThreshold: inactiveThreshold, Metadata: o.metadata,
	}
	if len(o.filters) == 1 {
		cfg.FilterSubject = o.filters[0]
	} else {
		cfg.FilterSubjects = o.filters
	}
	switch {
	case at.seq > 0 && at.time != 0: // the last message comes again, and shows that the origin is the same
		cfg.DeliverPolicy, cfg.OptStartSeq = jsapi.DeliverByStartSequence, at.seq
	case at.seq > 0:
		cfg.DeliverPolicy, cfg.OptStartSeq = jsapi.DeliverByStartSequence, at.seq+1
	case at.time != 0:
		cfg.DeliverPolicy, cfg.OptStartTime = jsapi.DeliverByStartTime, new(time.Unix(0, at.time+1).UTC())
	case o.OptStartSeq > 0:
		cfg.DeliverPolicy, cfg.OptStartSeq = jsapi.DeliverByStartSequence, o.OptStartSeq
	case o.OptStartTime != nil:
		cfg.DeliverPolicy, cfg.OptStartTime = jsapi.DeliverByStartTime, o.OptStartTime
	}
	return cfg
}

// failure returns an error of the mirror or source for stream info.
func (o *origin) failure(text string) *jsapi.Error {
	if o.mirror {
		return jsapi.WithText(jsapi.CodeMirrorConsumerSetupFailed, text)
	}
	return jsapi.WithText(jsapi.CodeSourceConsumerSetupFailed, text)
}
