package holdfast

import (
	"maps"
	"slices"
)

const testMaxLimits = 32

// memoryLimits has the limits of a test client's queue by name. It stores and checks their settings, but they hold no job
// back.
type memoryLimits map[string]memoryLimit

type memoryLimit struct {
	settings map[string]any
	values   map[string]map[string]any
}

func (l memoryLimit) tasks() []string {
	tasks, _ := l.settings["tasks"].([]string)
	return tasks
}

// with returns the limits after a change.
func (m memoryLimits) with(changes map[string]map[string]any) (memoryLimits, error) {
	changed := maps.Collect(maps.All(m))
	for name, patch := range changes {
		delete(changed, name)
		if patch == nil {
			continue
		}
		limit, err := m[name].with(name, patch)
		if err != nil {
			return nil, err
		}
		changed[name] = limit
	}
	if len(changed) > testMaxLimits {
		return nil, rejectedf("a queue has at most %d limits: remove one", testMaxLimits)
	}
	owners := map[string]string{}
	for name, limit := range changed {
		for _, task := range limit.tasks() {
			if owner, taken := owners[task]; taken && owner != name {
				return nil, rejectedf("the task %q has another limit: a task has at most one", task)
			}
			owners[task] = name
		}
	}
	return changed, nil
}

func (l memoryLimit) with(name string, patch map[string]any) (memoryLimit, error) {
	changed := memoryLimit{mergePatch(l.settings, patch), map[string]map[string]any{}}
	delete(changed.settings, "values")
	if len(changed.tasks()) == 0 {
		return l, rejectedf("the limit %q needs its tasks", name)
	}
	if changed.settings["by"] == l.settings["by"] {
		maps.Copy(changed.values, l.values)
	}
	values, _ := patch["values"].(map[string]map[string]any)
	for value, own := range values {
		if changed.settings["by"] == nil {
			return l, rejectedf(`the limit %q has no values: set "by" to the name of a label`, name)
		}
		if err := checkOwnRate(own); err != nil {
			return l, err
		}
		changed.values[value] = mergePatch(changed.values[value], own)
	}
	return changed, checkOwnRate(patch)
}

// mergePatch returns changed settings. A field that is nil is removed, and a nil patch removes all.
func mergePatch(settings, patch map[string]any) map[string]any {
	merged := map[string]any{}
	if patch != nil {
		maps.Copy(merged, settings)
	}
	maps.Copy(merged, patch)
	maps.DeleteFunc(merged, func(_ string, value any) bool { return value == nil })
	return merged
}

func (m memoryLimits) cover(task string) bool {
	for _, limit := range m {
		if slices.Contains(limit.tasks(), task) {
			return true
		}
	}
	return false
}

func (m memoryLimits) describe(request *apiRequest) (any, error) {
	limit, found := m[request.Name]
	if !found {
		return nil, ErrUnknownJob
	}
	page := map[string][]map[string]any{"limits": {limit.settings}}
	if request.limitValue != nil {
		page["values"] = []map[string]any{limit.values[*request.limitValue]}
	}
	return page, nil
}
