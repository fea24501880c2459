package testcluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.uber.org/zap/zaptest/observer"
)

const nodeField = "test_node"

// leaderChanges lists the log lines about leadership, and about the causes of elections, by group.
func leaderChanges(logged []observer.LoggedEntry) string {
	groups := make(map[string]string)
	for i := range logged {
		e := &logged[i]
		if !slices.ContainsFunc([]string{"leading", "leadership", "stepping down", "starting election"},
			func(text string) bool { return strings.Contains(e.Message, text) }) {
			continue
		}
		fields := e.ContextMap()
		line := fmt.Sprintf("\n  %s %s: %s", e.Time.Format("15:04:05.000"), fields[nodeField], e.Message)
		if term, ok := fields["term"]; ok {
			line += fmt.Sprintf(" (term %v)", term)
		}
		groups[fmt.Sprint(fields["group"])] += line
	}
	var text strings.Builder
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		text.WriteString("\ngroup " + group + groups[group])
	}
	return "leader changes:" + text.String()
}
