package testcluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"go.uber.org/zap/zapcore"
)

const nodeField = "test_node"

// leaderChanges holds the log lines about leadership, and about the causes of elections, by group. It keeps only text,
// because a log field may refer to a whole node, and would keep it in memory after it has stopped.
type leaderChanges struct {
	mu     sync.Mutex
	groups map[string]string
}

func (l *leaderChanges) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var text strings.Builder
	for _, group := range slices.Sorted(maps.Keys(l.groups)) {
		text.WriteString("\ngroup " + group + l.groups[group])
	}
	return "leader changes:" + text.String()
}

// leaderCore is the log destination that adds to a leaderChanges.
type leaderCore struct {
	zapcore.LevelEnabler

	changes *leaderChanges
	fields  []zapcore.Field
}

func (c leaderCore) With(fields []zapcore.Field) zapcore.Core { //nolint:ireturn // zapcore.Core requires it
	c.fields = slices.Concat(c.fields, fields)
	return c
}

func (c leaderCore) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(e.Level) && slices.ContainsFunc([]string{"leading", "leadership", "stepping down", "starting election"},
		func(text string) bool { return strings.Contains(e.Message, text) }) {
		return checked.AddCore(e, c)
	}
	return checked
}

func (c leaderCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	values := zapcore.NewMapObjectEncoder()
	for _, field := range slices.Concat(c.fields, fields) {
		field.AddTo(values)
	}
	line := fmt.Sprintf("\n  %s %s: %s", e.Time.Format("15:04:05.000"), values.Fields[nodeField], e.Message)
	if term, ok := values.Fields["term"]; ok {
		line += fmt.Sprintf(" (term %v)", term)
	}
	c.changes.mu.Lock()
	defer c.changes.mu.Unlock()
	c.changes.groups[fmt.Sprint(values.Fields["group"])] += line
	return nil
}

func (leaderCore) Sync() error { return nil }
