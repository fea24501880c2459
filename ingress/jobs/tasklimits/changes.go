package tasklimits

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tenants"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

// The bounds of a change.
const (
	maxLimits     = 32
	maxTasks      = 100 // of one limit
	maxTaskLength = 100 // so that the row of a limit fits into a command, also if JSON escapes every byte
	maxPerRequest = 256 // values
	maxConfigured = 1_000_000
)

// A Change is the validated part of a JOB.CONFIGURE that concerns limits. Its exported fields say what the schedulers must
// learn.
type Change struct {
	// Reassigns is set if jobs may get other values, and Revises if the allowance of a whole limit changes.
	Reassigns, Revises bool
	// Values are those whose own settings change.
	Values []ValueSettings
	// LiftedLimits and LiftedValues lose their holds.
	LiftedLimits []jobs.LimitID
	LiftedValues []jobs.Name
	// Warnings describe likely mistakes.
	Warnings []string

	limits map[string]*Limit // all, as they will be
}

// Limits returns all limits as they will be, sorted by name.
func (c *Change) Limits() []*Limit { return sorted(c.limits) }

// Prepare merges a request into the planned settings. It changes nothing.
func (s *Store) Prepare(patches map[string]declare.Patch) (*Change, *jsapi.Error) {
	c := &Change{limits: maps.Clone(s.byName)}
	values := 0
	for _, name := range slices.Sorted(maps.Keys(patches)) {
		if jsapi.CheckLabelName(name) != nil {
			return nil, badRequest(`invalid limit %.64q: use 1 to %d ASCII letters, digits, "_", "-" and "."`,
				name, jsapi.MaxLabelName)
		}
		count, problem := s.prepareLimit(c, name, patches[name])
		if problem != "" {
			return nil, badRequest("limit %q: %s", name, problem)
		}
		values += count
		if values > maxPerRequest || len(c.limits) > 2*maxLimits { // later names may still remove limits
			break
		}
	}
	if values > maxPerRequest {
		return nil, badRequest("the request has more than %d values: send the rest in another", maxPerRequest)
	}
	if err := c.checkAll(); err != nil {
		return nil, err
	}
	return c, nil
}

// prepareLimit adds the change of one limit, and returns the number of values that it names.
func (s *Store) prepareLimit(c *Change, name string, patch declare.Patch) (count int, problem string) {
	old := s.byName[name]
	if patch == nil {
		if old != nil {
			delete(c.limits, name)
			c.Reassigns, c.LiftedLimits = true, append(c.LiftedLimits, old.ID)
		}
		return 0, ""
	}
	l := new(*cmp.Or(old, &Limit{Name: name}))
	values, problem := l.merge(patch)
	if problem != "" || len(values) > maxPerRequest {
		return len(values), problem
	}
	c.limits[name] = l
	l.ID = jobs.NewLimitID(name, l.By)
	if old != nil && (old.ID != l.ID || resumes(patch)) {
		c.LiftedLimits = append(c.LiftedLimits, old.ID)
	}
	if old == nil || old.ID != l.ID {
		l.Configured, c.Reassigns = 0, true
	} else {
		c.Reassigns = c.Reassigns || !slices.Equal(old.Tasks, l.Tasks)
		c.Revises = c.Revises || old.Allowance != l.Allowance
	}
	c.warnOfBurst(l, jsapi.Allowance{}, fmt.Sprintf("limit %q", name))
	for _, text := range slices.Sorted(maps.Keys(values)) {
		if problem := s.prepareValue(c, l, text, values[text]); problem != "" {
			return 0, fmt.Sprintf("value %.64q: %s", text, problem)
		}
	}
	return len(values), ""
}

func resumes(patch declare.Patch) bool { return string(patch["paused"]) == "false" }

// merge applies a patch to a copy of a limit, and returns the patches of its values.
func (l *Limit) merge(patch declare.Patch) (values map[string]declare.Patch, problem string) {
	if len(l.Tasks) == 0 && patch["tasks"] == nil {
		return nil, `there is no such limit: create it with its "tasks"`
	}
	for _, key := range slices.Sorted(maps.Keys(patch)) {
		switch value := patch[key]; key {
		case "tasks":
			l.Tasks, problem = parseTasks(value)
		case "by":
			l.By, problem = parseLabel(value)
		case "values":
			if json.Unmarshal(value, &values) != nil {
				problem = `invalid values: use an object such as {"example.com":{"rate":"1/s"}}`
			}
		default:
			problem = setField(&l.Allowance, key, value, "tasks, by, values, ")
		}
		if problem != "" {
			return nil, problem
		}
	}
	return values, ""
}

func parseTasks(value json.RawMessage) (tasks []string, problem string) {
	if json.Unmarshal(value, &tasks) != nil || len(tasks) == 0 || len(tasks) > maxTasks {
		return nil, fmt.Sprintf("invalid tasks %.64s: use a list of 1 to %d names", value, maxTasks)
	}
	for _, task := range tasks {
		literal := task
		if task == "*" || strings.HasSuffix(task, ".*") { // the name of a task whose subject is the key
			literal = strings.TrimSuffix(task, "*") + "key"
		}
		if len(task) > maxTaskLength || !jsapi.ValidLiteral(literal) {
			return nil, fmt.Sprintf("invalid task %.64q: use up to %d bytes without spaces, wildcards or empty tokens",
				task, maxTaskLength)
		}
	}
	slices.Sort(tasks)
	return slices.Compact(tasks), ""
}

func parseLabel(value json.RawMessage) (name, problem string) {
	if json.Unmarshal(value, &name) != nil {
		return "", fmt.Sprintf("invalid by %.64s: use the name of a label, or null for none", value)
	}
	if err := jsapi.CheckLabelName(name); err != nil && name != "" {
		return "", err.Error()
	}
	return name, ""
}

// setField sets one field of an allowance, or returns a problem. otherKeys are those that the caller accepts too.
func setField(a *jsapi.Allowance, key string, value json.RawMessage, otherKeys string) (problem string) {
	if !slices.Contains([]string{"max_running", "rate", "burst", "paused"}, key) {
		return fmt.Sprintf("unknown setting %.64q: use %smax_running, rate, burst or paused", key, otherKeys)
	}
	settings := jsapi.TenantSettings{TenantLimits: a.TenantLimits, Paused: a.Paused}
	problem = tenants.SetField(&settings, &settings.TenantLimits, key, value)
	if err := duration.CheckRate(settings.Rate); problem == "" && err != nil {
		problem = err.Error()
	}
	*a = jsapi.Allowance{TenantLimits: settings.TenantLimits, Paused: settings.Paused}
	return problem
}

func (s *Store) prepareValue(c *Change, l *Limit, text string, patch declare.Patch) (problem string) {
	if l.By == "" {
		return `the limit has no values: give it a label with "by", or change the limit itself`
	}
	if err := jsapi.CheckLabelValue(l.By, text); err != nil && text != "" {
		return err.Error()
	}
	value := l.ID.Value(text)
	var none, own jsapi.Allowance
	old := s.Settings(value).Allowance
	if patch != nil {
		own = old
	}
	for _, key := range slices.Sorted(maps.Keys(patch)) {
		if problem := setField(&own, key, patch[key], ""); problem != "" {
			return problem
		}
	}
	if resumes(patch) {
		c.LiftedValues = append(c.LiftedValues, value)
	}
	if own.Burst > 0 {
		c.warnOfBurst(l, own, fmt.Sprintf("value %.64q", text))
	}
	switch {
	case own == old:
		return ""
	case own == none:
		l.Configured--
	case old == none && l.Configured >= maxConfigured:
		return fmt.Sprintf("%d values have settings already: remove some, or make the most common settings the limit's",
			maxConfigured)
	case old == none:
		l.Configured++
	}
	c.Values = append(c.Values, ValueSettings{own, value, text})
	return ""
}

func (c *Change) warnOfBurst(l *Limit, own jsapi.Allowance, owner string) {
	if allowance := parse(l.Inherit(own)); allowance.Burst > 1 && allowance.RateCount <= 0 {
		c.Warnings = append(c.Warnings,
			fmt.Sprintf("The burst of %s has no effect without a rate. Set a rate, or clear the burst.", owner))
	}
}

// checkAll checks the rules that concern several limits.
func (c *Change) checkAll() *jsapi.Error {
	if len(c.limits) > maxLimits {
		return jsapi.ErrStoreFailed(fmt.Sprintf(
			`a queue may have %d limits: remove one, or split one limit by a label with "by"`, maxLimits))
	}
	limitOf := map[string]string{}
	for _, l := range c.Limits() {
		for _, task := range l.Tasks {
			if other := limitOf[task]; other != "" {
				return badRequest("the task %q would have the limits %q and %q, but may have only one: "+
					"remove it from the other", task, other, l.Name)
			}
			limitOf[task] = l.Name
		}
	}
	return nil
}

// Apply plans a change, in the same Op.Plan as Prepare, and reports whether any setting differs from before. A change of
// nothing writes nothing, because applications repeat theirs at every start.
func (s *Store) Apply(c *Change) (changed bool) {
	if !c.Reassigns && !c.Revises && len(c.Values) == 0 {
		return false
	}
	for _, old := range s.All() {
		l := c.limits[old.Name]
		if old.Configured > 0 && (l == nil || l.ID != old.ID) {
			s.rows.DeleteRange(valueKey(old.ID.Floor()), valueKey((old.ID + 1).Floor()))
		}
		if l == nil {
			s.rows.Delete(limitKey(old.Name))
		}
	}
	for _, l := range c.Limits() {
		if l != s.byName[l.Name] {
			row, _ := json.Marshal(l) // it has only texts and numbers
			s.rows.Put(limitKey(l.Name), row)
		}
	}
	for _, settings := range c.Values {
		if settings.Allowance == (jsapi.Allowance{}) {
			s.rows.Delete(valueKey(settings.Name))
			continue
		}
		row, _ := json.Marshal(settings) // it has only texts and numbers
		s.rows.Put(valueKey(settings.Name), row)
	}
	s.index(c.limits)
	return true
}

func badRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}
