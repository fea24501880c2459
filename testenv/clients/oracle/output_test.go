package oracle

import (
	"fmt"
	"maps"
	"slices"
)

// checkOutput requires the line of each step that was saved as done, and one line for each observation.
func checkOutput(t trace) error {
	var saved []string
	// The loser of a race may be observed only by an earlier run, or after the handler's end. Its line is optional.
	optional, required, ended := map[string]string{}, map[string]string{}, false
	for _, e := range t.Events {
		switch e.Type {
		case "run":
			clear(required)
			ended = false
		case "end":
			ended = true
		case "see":
			optional[e.Name] = e.Text
			if !ended {
				required[e.Name] = e.Text
			}
		}
		for _, entry := range e.entries {
			if entry.Kind == "step" && entry.State == "done" {
				saved = append(saved, entry.Name+"="+entry.text)
			}
		}
	}
	got := map[string][]string{}
	for _, line := range t.Output {
		got[line.Topic] = append(got[line.Topic], line.Value)
	}
	if !includes(got["try"], saved) || !includes(saved, got["try"]) {
		return fmt.Errorf("the output has the tries %v, and the journal %v", got["try"], saved)
	}
	if !includes(got["see"], slices.Collect(maps.Values(required))) || !includes(slices.Collect(maps.Values(optional)), got["see"]) {
		return fmt.Errorf("the output has the observations %v, and the handler %v", got["see"], required)
	}
	return nil
}

// includes reports whether all has each text at least as often as part does.
func includes(all, part []string) bool {
	counts := map[string]int{}
	for _, text := range all {
		counts[text]++
	}
	return !slices.ContainsFunc(part, func(text string) bool {
		counts[text]--
		return counts[text] < 0
	})
}
