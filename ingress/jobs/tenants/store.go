package tenants

import (
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// maxCached bounds the settings in memory, and also the counts.
const maxCached = 1 << 15

// Store holds the settings and counts of one queue.
type Store struct {
	rows jobs.Rows

	// The fields of the state row, which exists while one of them is not 0.
	defaultMaxJobs, configured uint64

	mayCount bool                 // there may be count rows
	cache    map[jobs.Name]*entry // nil for a tenant without settings
	counts   map[jobs.Name]count  // a copy of count rows; each job reads its tenant's row three times
	key      [1 + len(jobs.Name{})]byte
}

// entry is a settings row, with its parsed limits for the default consumer and for the services.
type entry struct {
	settings jsapi.TenantSettings
	limits   jobs.TenantLimits
	services map[string]jobs.TenantLimits
}

// Load returns the Store of a queue.
func Load(rows jobs.Rows) *Store {
	s := &Store{rows: rows}
	s.Reload()
	return s
}

// Reload discards what is in memory.
func (s *Store) Reload() {
	*s = Store{rows: s.rows, cache: map[jobs.Name]*entry{}, counts: map[jobs.Name]count{}}
	key, value, found := s.rows.Seek([]byte{rowkind.TenantState}, []byte{rowkind.TenantCount + 1})
	if !found {
		return
	}
	if key[0] == rowkind.TenantState {
		r := codec.Reader{Rest: value}
		r.Uvarints(&s.defaultMaxJobs, &s.configured)
	}
	_, _, s.mayCount = s.rows.Seek([]byte{rowkind.TenantCount}, []byte{rowkind.TenantCount + 1})
}

func (s *Store) saveState() {
	if s.defaultMaxJobs == 0 && s.configured == 0 {
		s.rows.Delete([]byte{rowkind.TenantState})
		return
	}
	s.rows.Put([]byte{rowkind.TenantState}, codec.AppendUvarints(nil, s.defaultMaxJobs, s.configured))
}

// rowKey returns a key that is valid until the next call.
func (s *Store) rowKey(kind byte, tenant jobs.Name) []byte {
	return append(append(s.key[:0], kind), tenant[:]...)
}

// entryOf returns nil for a tenant without settings.
func (s *Store) entryOf(tenant jobs.Name) *entry {
	if s.configured == 0 {
		return nil
	}
	e, cached := s.cache[tenant]
	if cached {
		return e
	}
	if value, ok := s.rows.Get(s.rowKey(rowkind.TenantSettings, tenant)); ok {
		e = decodeEntry(value)
	}
	addToCache(s.cache, tenant, e)
	return e
}

// addToCache evicts an arbitrary tenant if the cache is full.
func addToCache[V any](cache map[jobs.Name]V, tenant jobs.Name, value V) {
	if len(cache) >= maxCached {
		for arbitrary := range cache {
			delete(cache, arbitrary)
			break
		}
	}
	cache[tenant] = value
}

func decodeEntry(value []byte) *entry {
	e := new(entry)
	_ = json.Unmarshal(value, &e.settings) // put has encoded it
	e.limits = e.parse(e.settings.TenantLimits)
	if len(e.settings.Services) > 0 {
		e.services = make(map[string]jobs.TenantLimits, len(e.settings.Services))
	}
	for service, own := range e.settings.Services {
		e.services[service] = e.parse(own)
	}
	return e
}

func (e *entry) parse(own jsapi.TenantLimits) jobs.TenantLimits {
	l := ParseLimits(own)
	l.Weight, l.Paused = e.settings.Weight, e.settings.Paused
	return l
}

// ParseLimits converts limits that SetField has accepted.
func ParseLimits(own jsapi.TenantLimits) jobs.TenantLimits {
	l := jobs.TenantLimits{MaxRunning: own.MaxRunning, Burst: own.Burst}
	l.RateCount, l.RatePeriod = parseRate(own.Rate)
	return l
}

// put stores the settings of a tenant, or deletes its row if they are empty.
func (s *Store) put(settings *jsapi.TenantSettings) {
	tenant := jobs.TenantName(settings.Tenant)
	if s.entryOf(tenant) != nil {
		s.configured--
	}
	delete(s.cache, tenant)
	if IsEmpty(settings) {
		s.rows.Delete(s.rowKey(rowkind.TenantSettings, tenant))
		return
	}
	s.configured++
	value, _ := json.Marshal(settings) // it has only texts and numbers
	s.rows.Put(s.rowKey(rowkind.TenantSettings, tenant), value)
}

// IsEmpty reports whether a tenant has no settings of its own.
func IsEmpty(s *jsapi.TenantSettings) bool {
	return s.TenantLimits == jsapi.TenantLimits{} && len(s.Services) == 0 && s.Weight == 0 && s.MaxJobs == 0 && !s.Paused
}

// Settings returns those of a tenant, whose map the caller must not change. They are zero if it has none.
func (s *Store) Settings(tenant jobs.Name) jsapi.TenantSettings {
	if e := s.entryOf(tenant); e != nil {
		return e.settings
	}
	return jsapi.TenantSettings{}
}

// NextConfigured returns the first tenant above a name that has settings.
func (s *Store) NextConfigured(after jobs.Name) (jobs.Name, bool) {
	return s.next(rowkind.TenantSettings, after)
}

func (s *Store) next(kind byte, after jobs.Name) (tenant jobs.Name, ok bool) {
	key, _, ok := s.rows.Seek(append(s.rowKey(kind, after), 0), []byte{kind + 1})
	if ok {
		copy(tenant[:], key[1:])
	}
	return tenant, ok
}

// View implements jobs.Tenants for one consumer.
type View struct {
	Store *Store
	// Service is empty for a consumer that is not a service.
	Service string
}

// Any implements jobs.Tenants.
func (v *View) Any() bool { return v.Store.configured > 0 }

// Limits implements jobs.Tenants. A service takes only the weight and the pause from the tenant's general settings.
// Otherwise a plan that allows 20 jobs at once would lift the limit of a service that can run only one.
func (v *View) Limits(tenant jobs.Name) jobs.TenantLimits {
	e := v.Store.entryOf(tenant)
	switch {
	case e == nil:
		return jobs.TenantLimits{}
	case v.Service == "":
		return e.limits
	}
	if own, ok := e.services[v.Service]; ok {
		return own
	}
	return jobs.TenantLimits{Weight: e.limits.Weight, Paused: e.limits.Paused}
}

// SettingsKeys returns the range of the rows whose values are the JSON of a jsapi.TenantSettings.
func SettingsKeys() (from, to []byte) {
	return []byte{rowkind.TenantSettings}, []byte{rowkind.TenantSettings + 1}
}
