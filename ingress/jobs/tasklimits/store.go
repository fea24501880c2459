package tasklimits

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tenants"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxCached bounds the values whose settings are in memory.
const maxCached = 1 << 15

// A Limit is the row of a limit. Callers must not change it.
type Limit struct {
	jsapi.LimitSettings
	// Configured counts the values that have settings.
	Configured int          `json:"configured,omitempty"`
	ID         jobs.LimitID `json:"-"`

	allowance jobs.TenantLimits
}

// ValueSettings is the row of a value.
type ValueSettings struct {
	jsapi.Allowance
	Name  jobs.Name `json:"-"`
	Value string    `json:"value"`
}

// cachedValue has the allowance of a value with what it inherits.
type cachedValue struct {
	settings  ValueSettings
	allowance jobs.TenantLimits
}

// Store holds the limits of one queue.
type Store struct {
	rows  jobs.Rows
	namer stats.Namer

	byName map[string]*Limit
	byTask map[string]*Limit
	byID   map[jobs.LimitID]*Limit
	cache  map[jobs.Name]*cachedValue // nil for a value without settings
}

// Load returns the Store of a queue.
func Load(rows jobs.Rows) *Store {
	s := &Store{rows: rows}
	s.Reload()
	return s
}

// SetNamer sets how the subjects of jobs become the names of their tasks.
func (s *Store) SetNamer(namer stats.Namer) { s.namer = namer }

// Reload reads the limits from the rows again.
func (s *Store) Reload() {
	byName := map[string]*Limit{}
	for from := limitKey(""); ; {
		_, row, ok := s.rows.Seek(from, []byte{rowkind.Limit + 1})
		l := new(Limit)
		if !ok || json.Unmarshal(row, l) != nil || l.Name == "" {
			break
		}
		byName[l.Name] = l
		from = append(limitKey(l.Name), 0)
	}
	s.index(byName)
}

func (s *Store) index(byName map[string]*Limit) {
	s.byName, s.byTask, s.byID = byName, map[string]*Limit{}, map[jobs.LimitID]*Limit{}
	s.cache = map[jobs.Name]*cachedValue{}
	for _, l := range byName {
		l.ID, l.allowance = jobs.NewLimitID(l.Name, l.By), parse(l.Allowance)
		s.byID[l.ID] = l
		for _, task := range l.Tasks {
			s.byTask[task] = l
		}
	}
}

func parse(a jsapi.Allowance) jobs.TenantLimits {
	parsed := tenants.ParseLimits(a.TenantLimits)
	parsed.Paused = a.Paused
	return parsed
}

func limitKey(name string) []byte { return append([]byte{rowkind.Limit}, name...) }

func valueKey(value jobs.Name) []byte { return slices.Concat([]byte{rowkind.LimitValue}, value[:]) }

// Keys returns the range of all rows of a Store. They name no job, so a copy is valid in any queue.
func Keys() (from, to []byte) { return []byte{rowkind.Limit}, []byte{rowkind.LimitValue + 1} }

// Any reports whether the queue has a limit.
func (s *Store) Any() bool { return len(s.byName) > 0 }

// All returns the limits, sorted by name.
func (s *Store) All() []*Limit { return sorted(s.byName) }

func sorted(byName map[string]*Limit) []*Limit {
	return slices.SortedFunc(maps.Values(byName), func(a, b *Limit) int { return cmp.Compare(a.Name, b.Name) })
}

// Named returns a limit, or nil.
func (s *Store) Named(name string) *Limit { return s.byName[name] }

// LimitOf returns the limit of a value, or nil.
func (s *Store) LimitOf(value jobs.Name) *Limit { return s.byID[jobs.LimitOf(value)] }

// ValueOf returns the jobs.Job.Value of a job.
func (s *Store) ValueOf(subject string, labels jsapi.Labels) jobs.Name {
	if !s.Any() {
		return jobs.Name{}
	}
	var buf [256]byte
	l := s.byTask[string(s.namer.AppendName(buf[:0], subject))]
	if l == nil {
		return jobs.Name{}
	}
	return l.ID.Value(labels.Get(l.By))
}

// Allowance implements that method of jobs.Values.
func (s *Store) Allowance(value jobs.Name) jobs.TenantLimits {
	l := s.LimitOf(value)
	if l == nil {
		return jobs.TenantLimits{}
	}
	if own := s.lookup(l, value); own != nil {
		return own.allowance
	}
	return l.allowance
}

// Settings returns those of a value. They are zero if it has none.
func (s *Store) Settings(value jobs.Name) ValueSettings {
	if own := s.lookup(s.LimitOf(value), value); own != nil {
		return own.settings
	}
	return ValueSettings{}
}

// lookup returns nil for a value without settings. l may be nil.
func (s *Store) lookup(l *Limit, value jobs.Name) *cachedValue {
	if l == nil || l.Configured == 0 {
		return nil
	}
	own, cached := s.cache[value]
	if cached {
		return own
	}
	if row, ok := s.rows.Get(valueKey(value)); ok {
		own = new(cachedValue)
		_ = json.Unmarshal(row, &own.settings) // Apply has encoded it
		own.allowance = parse(l.Inherit(own.settings.Allowance))
	}
	if len(s.cache) >= maxCached {
		clear(s.cache)
	}
	s.cache[value] = own
	return own
}

// NextConfigured returns the first value above a name that has settings.
func (s *Store) NextConfigured(after jobs.Name) (value jobs.Name, ok bool) {
	key, _, ok := s.rows.Seek(append(valueKey(after), 0), []byte{rowkind.LimitValue + 1})
	if ok {
		copy(value[:], key[1:])
	}
	return value, ok
}
