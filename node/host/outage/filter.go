package outage

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/holdfast-mq/holdfast/node/host/task"
)

const (
	// field marks a line. The packages replication and discovery spell it too.
	field = "unreachable"

	remindEvery = 5 * time.Minute
	// backAfter is how long a connected node must have had no failure. It is longer than the pause between two heartbeats.
	backAfter = 3 * time.Second
	// forgetAfter is how long an outage is remembered after its last failure. Nothing is sent to a removed node.
	forgetAfter = 24 * time.Hour
	// maxCauses bounds the causes that one outage remembers. Lines with further causes are all written.
	maxCauses = 32
)

// Filter tracks the outages of other nodes. It is safe for concurrent use.
type Filter struct {
	log    *zap.Logger
	nodeOf func(peer string) string

	mu      sync.Mutex
	outages map[string]*outage // by node ID
}

type outage struct {
	began, failed, logged time.Time
	failures              int
	causes                []string
}

// NewFilter returns a filter that writes to log. nodeOf turns a gossip address into a node ID, and returns other text
// unchanged.
func NewFilter(log *zap.Logger, nodeOf func(peer string) string) *Filter {
	return &Filter{log: log, nodeOf: nodeOf, outages: make(map[string]*outage)}
}

// Logger returns the logger whose lines are filtered.
func (f *Filter) Logger() *zap.Logger {
	return f.log.WithOptions(zap.WrapCore(func(inner zapcore.Core) zapcore.Core { return core{inner, f} }))
}

// Run logs the return of nodes until ctx ends. connected reports whether this node has a working connection to another.
func (f *Filter) Run(ctx context.Context, connected func(node string) bool) {
	task.Every(ctx, time.Second, func() bool {
		for _, node := range f.quietNodes() {
			if connected(node) { // without the lock, because the transport may be logging under its own
				f.endOutage(node)
			}
		}
		return true
	})
}

// quietNodes returns the nodes in an outage that have had no recent failure.
func (f *Filter) quietNodes() (nodes []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for node, o := range f.outages {
		if quiet := time.Since(o.failed); quiet >= forgetAfter {
			delete(f.outages, node)
		} else if quiet >= backAfter {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (f *Filter) endOutage(node string) {
	f.mu.Lock()
	o := f.outages[node]
	delete(f.outages, node)
	f.mu.Unlock()
	f.log.Info("a node is reachable again", append(o.summaryFields(), zap.String("node", node))...)
}

func (o *outage) summaryFields() []zap.Field {
	length := o.failed.Sub(o.began).Round(time.Second)
	return []zap.Field{zap.Stringer("failing_for", length), zap.Int("failures", o.failures)}
}

// recordFailure counts a failure, and reports whether its line is a repeat. A reminder gets more fields.
func (f *Filter) recordFailure(node, cause string) (more []zap.Field, repeat bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, o := time.Now(), f.outages[node]
	if o == nil {
		o = &outage{began: now}
		f.outages[node] = o
	}
	o.failed = now
	o.failures++
	switch {
	case !slices.Contains(o.causes, cause):
		if len(o.causes) < maxCauses {
			o.causes = append(o.causes, cause)
		}
	case now.Sub(o.logged) >= remindEvery:
		more = o.summaryFields()
	default:
		return nil, true
	}
	o.logged = now
	return more, false
}

// causeOf returns a line's error, or else its message, without the digits of ports and durations.
func causeOf(message string, fields []zap.Field) string {
	for _, f := range fields {
		if err, ok := f.Interface.(error); ok {
			message = err.Error()
		}
	}
	return strings.Map(func(r rune) rune {
		digit := r >= '0' && r <= '9'
		if r == '.' || digit {
			return -1
		}
		return r
	}, message)
}

// core passes the marked lines of a logger through a Filter.
type core struct {
	zapcore.Core

	filter *Filter
}

// With implements zapcore.Core.
func (c core) With(fields []zap.Field) zapcore.Core { //nolint:ireturn // required by the interface
	return core{c.Core.With(fields), c.filter}
}

// Check implements zapcore.Core.
func (c core) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if e.Level < zapcore.WarnLevel || e.Level > zapcore.ErrorLevel || !c.Enabled(e.Level) {
		return c.Core.Check(e, checked)
	}
	return checked.AddCore(e, c)
}

// Write implements zapcore.Core.
func (c core) Write(e zapcore.Entry, fields []zap.Field) error {
	if i := slices.IndexFunc(fields, func(f zap.Field) bool { return f.Key == field }); i >= 0 {
		more, repeat := c.filter.recordFailure(c.filter.nodeOf(fields[i].String), causeOf(e.Message, fields))
		fields = slices.Concat(fields, more)
		if repeat {
			e.Level = zapcore.DebugLevel
		}
	}
	c.Core.Check(e, nil).Write(fields...)
	return nil
}
