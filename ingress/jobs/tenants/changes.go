package tenants

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

// The limits of a change.
const (
	maxPerRequest = 256
	maxConfigured = 1_000_000 // the tenants of a queue that have settings
	maxServices   = 100       // for which one tenant has limits
	maxNameLength = 255
	maxRateLength = 32

	highestMaxRunning = 1_000_000
	highestBurst      = 10_000
	highestWeight     = 100
	highestMaxJobs    = 1_000_000_000
)

const unlimitedRate = "unlimited"

// A Change is the validated part of a JOB.CONFIGURE that concerns tenants.
type Change struct {
	// Settings has the new settings of each tenant that the request names.
	Settings       []jsapi.TenantSettings
	defaultMaxJobs uint64
	// newLimits has the positions in Settings whose limits for the default consumer have changed.
	newLimits []int
}

// Prepare merges a request into the planned settings. It changes nothing.
func (s *Store) Prepare(req *declare.Changes) (*Change, *jsapi.Error) {
	if len(req.Tenants) > maxPerRequest {
		return nil, badRequest(`"tenants" has %d names: send at most %d in one request`, len(req.Tenants), maxPerRequest)
	}
	c := &Change{defaultMaxJobs: s.defaultMaxJobs}
	if req.TenantMaxJobs != nil {
		limit, valid := parseNumber(req.TenantMaxJobs, -1, highestMaxJobs)
		if !valid {
			return nil, badRequest("invalid tenant_max_jobs %.64s: use a number from 1 to %d, or null for no limit",
				req.TenantMaxJobs, highestMaxJobs)
		}
		if req.Service != "" {
			return nil, badRequest(`tenant_max_jobs covers the whole queue: set it without a "service"`)
		}
		c.defaultMaxJobs = uint64(max(limit, 0))
	}
	configured := s.configured
	for _, tenant := range slices.Sorted(maps.Keys(req.Tenants)) {
		if err := checkName(tenant); err != nil {
			return nil, err
		}
		old := s.Settings(jobs.TenantName(tenant))
		settings, problem := merge(old, req.Tenants[tenant], req.Service)
		problem = cmp.Or(problem, checkNewRate(&old, &settings, req.Service))
		if problem != "" {
			return nil, badRequest("tenant %.64q: %s", tenant, problem)
		}
		if IsEmpty(&old) && !IsEmpty(&settings) {
			configured++
		}
		if settings.TenantLimits != old.TenantLimits {
			c.newLimits = append(c.newLimits, len(c.Settings))
		}
		settings.Tenant = tenant
		c.Settings = append(c.Settings, settings)
	}
	if configured > maxConfigured {
		return nil, jsapi.ErrStoreFailed(fmt.Sprintf("the queue has reached its limit of %d tenants with settings: "+
			"reset those that have left, or make the most common limits the queue's defaults", maxConfigured))
	}
	return c, nil
}

// checkNewRate returns a problem if a tenant's rate for a service, or for the default consumer, has become ambiguous.
func checkNewRate(old, next *jsapi.TenantSettings, service string) (problem string) {
	before, after := old.Rate, next.Rate
	if service != "" {
		before, after = old.Services[service].Rate, next.Services[service].Rate
	}
	if err := duration.CheckRate(after); err != nil && after != before {
		return err.Error()
	}
	return ""
}

// Apply plans a change, in the same Op.Plan as Prepare. It returns the tenants whose settings differ from before. A change
// of nothing writes nothing, because applications repeat theirs at every start.
func (s *Store) Apply(c *Change) (changed []jobs.Name) {
	for i := range c.Settings {
		settings := &c.Settings[i]
		tenant := jobs.TenantName(settings.Tenant)
		if old := s.Settings(tenant); !areEqual(&old, settings) {
			s.put(settings)
			changed = append(changed, tenant)
		}
	}
	if len(changed) > 0 || c.defaultMaxJobs != s.defaultMaxJobs {
		s.defaultMaxJobs = c.defaultMaxJobs
		s.saveState()
	}
	return changed
}

// Replacement returns the change that replaces all settings of a tenant.
func (s *Store) Replacement(settings jsapi.TenantSettings) *Change {
	return &Change{Settings: []jsapi.TenantSettings{settings}, defaultMaxJobs: s.defaultMaxJobs}
}

func areEqual(a, b *jsapi.TenantSettings) bool {
	return a.TenantLimits == b.TenantLimits && maps.Equal(a.Services, b.Services) && a.Weight == b.Weight &&
		a.MaxJobs == b.MaxJobs && a.Paused == b.Paused
}

func checkName(tenant string) *jsapi.Error {
	switch {
	case tenant == "" || len(tenant) > maxNameLength:
		return badRequest("the name of a tenant has %d bytes: use 1 to %d", len(tenant), maxNameLength)
	case strings.Trim(tenant, " \t") != tenant || strings.ContainsAny(tenant, "\r\n"):
		return badRequest("no job can have the tenant %.64q: remove its line breaks and outer spaces", tenant)
	}
	return nil
}

// merge returns the settings after a patch, or a problem. A nil patch clears the limits of the service, and without a
// service all settings.
func merge(s jsapi.TenantSettings, patch declare.Patch, service string) (_ jsapi.TenantSettings, problem string) {
	if patch == nil && service == "" {
		return jsapi.TenantSettings{}, ""
	}
	limits := &s.TenantLimits
	if service != "" {
		limits = new(s.Services[service])
	}
	if patch == nil {
		*limits = jsapi.TenantLimits{}
	}
	for _, key := range slices.Sorted(maps.Keys(patch)) {
		coversQueue := key == "weight" || key == "max_jobs" || key == "paused" || key == "services"
		if coversQueue && service != "" {
			return s, key + ` covers the whole queue: set it without a "service"`
		}
		problem = cmp.Or(problem, SetField(&s, limits, key, patch[key]))
	}
	if service == "" {
		return s, problem
	}
	s.Services = maps.Collect(maps.All(s.Services))
	s.Services[service] = *limits
	if *limits == (jsapi.TenantLimits{}) {
		delete(s.Services, service)
	}
	if len(s.Services) > maxServices {
		return s, fmt.Sprintf("it has limits for %d services already: reset some of them", maxServices)
	}
	return s, problem
}

// SetField sets one field, or returns a problem. The value null clears any field, 0 a number, and "" the rate.
func SetField(s *jsapi.TenantSettings, limits *jsapi.TenantLimits, key string, value json.RawMessage) (problem string) {
	var valid bool
	var remedy string
	number := func(field *int, lowest, highest int) {
		*field, valid = parseNumber(value, lowest, highest)
		remedy = fmt.Sprintf("a number from 1 to %d", highest)
		if lowest < 0 {
			remedy += ", -1 for no limit"
		}
	}
	switch key {
	case "max_running":
		number(&limits.MaxRunning, -1, highestMaxRunning)
	case "burst":
		number(&limits.Burst, 0, highestBurst)
	case "weight":
		number(&s.Weight, 0, highestWeight)
	case "max_jobs":
		number(&s.MaxJobs, -1, highestMaxJobs)
	case "rate":
		limits.Rate = ""
		valid = json.Unmarshal(value, &limits.Rate) == nil && len(limits.Rate) <= maxRateLength
		count, _ := parseRate(limits.Rate)
		valid = valid && (count != 0 || limits.Rate == "")
		remedy = `a count from 1 to 1000000 and a period from 1s to 24h, such as "100/1m", "unlimited"`
	case "paused":
		s.Paused = false
		valid = json.Unmarshal(value, &s.Paused) == nil
		remedy = "true, false"
	case "services":
		if string(value) != "null" {
			return `invalid services: use null to remove the limits for all services, or name one in "service"`
		}
		s.Services, valid = nil, true
	default:
		return fmt.Sprintf("unknown setting %.64q: use max_running, rate, burst, weight, max_jobs, paused or services", key)
	}
	if valid {
		return ""
	}
	return fmt.Sprintf("invalid %s %.64s: use %s, or null for the default", key, value, remedy)
}

// parseNumber reads null as 0.
func parseNumber(value json.RawMessage, lowest, highest int) (n int, valid bool) {
	err := json.Unmarshal(value, &n)
	return n, err == nil && n >= lowest && n <= highest
}

// parseRate returns a count of -1 for no limit, and of 0 for an empty or invalid text.
func parseRate(text string) (count int, period time.Duration) {
	switch text {
	case "":
		return 0, 0
	case unlimitedRate:
		return -1, 0
	}
	settings := (&jsapi.ConsumerConfig{Metadata: map[string]string{jsapi.MetaTenantRate: text}}).JobConsumer()
	return settings.TenantRateCount, settings.TenantRatePeriod
}

// Warnings describes the likely mistakes in a change of the limits for a service, or for the default consumer.
// defaults has the limits of a tenant without settings.
func (c *Change) Warnings(service string, defaults *jsapi.TenantSettings) []string {
	warnings := c.describeUncoveredServices(defaults)
	hasDefaultRate := defaults.Rate != ""
	if service != "" {
		hasDefaultRate = defaults.Services[service].Rate != ""
	}
	for i := range c.Settings {
		limits := c.Settings[i].TenantLimits
		if service != "" {
			limits = c.Settings[i].Services[service]
		}
		lacksRate := limits.Rate == unlimitedRate || (limits.Rate == "" && !hasDefaultRate)
		if limits.Burst > 1 && lacksRate {
			warnings = append(warnings, fmt.Sprintf(
				"The burst of tenant %.64q has no effect without a rate. Set a rate, or clear the burst.",
				c.Settings[i].Tenant,
			))
		}
	}
	return warnings
}

// describeUncoveredServices finds the services in which a tenant with new limits is still under the limits of all tenants.
func (c *Change) describeUncoveredServices(defaults *jsapi.TenantSettings) (warnings []string) {
	var none jsapi.TenantLimits
	for _, service := range slices.Sorted(maps.Keys(defaults.Services)) {
		i := slices.IndexFunc(c.newLimits, func(i int) bool {
			return c.Settings[i].TenantLimits != none && c.Settings[i].Services[service] == none
		})
		if i >= 0 && defaults.Services[service] != none {
			warnings = append(warnings, fmt.Sprintf("The new limit of tenant %.64q does not apply to the service %q, "+
				"which has limits for all tenants. To change the limit there too, repeat the change with that service.",
				c.Settings[c.newLimits[i]].Tenant, service))
		}
	}
	return warnings
}

func badRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}
