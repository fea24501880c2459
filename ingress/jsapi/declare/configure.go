package declare

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Changes is the body of JOB.CONFIGURE.
type Changes struct {
	Queue    Patch `json:"queue"`
	History  Patch `json:"history"`
	Consumer Patch `json:"consumer"`
	Paused   *bool `json:"paused"`
	// LiftHold is a tenant whose hold ends. It is empty for the jobs without a tenant.
	LiftHold *string `json:"lift_hold"`
	// Tenants changes the settings of single tenants, and TenantMaxJobs the default limit on their stored jobs. Package
	// tenants validates both.
	Tenants       map[string]Patch `json:"tenants"`
	TenantMaxJobs json.RawMessage  `json:"tenant_max_jobs"`
	// Limits changes the limits of tasks. Package tasklimits validates it.
	Limits map[string]Patch `json:"limits"`
	// Service confines Consumer, Paused, LiftHold and Tenants to one consumer, which also gives up the tasks in Release.
	Service string   `json:"service"`
	Release []string `json:"release"`
}

// A Patch has new values for fields and metadata keys of a configuration. null removes a metadata key.
type Patch map[string]json.RawMessage

// DecodeChanges reads the body of a JOB.CONFIGURE. It accepts no setting that reaches beyond the queue, such as subjects.
func DecodeChanges(body []byte) (*Changes, *jsapi.Error) {
	c := new(Changes)
	if bad := jsapi.DecodeStrict(body, c); bad != nil {
		return nil, bad
	}
	lacksService := len(c.Release) > 0 && c.Service == ""
	if lacksService || len(c.Release) > maxTasks {
		return nil, badRequest(`"release" needs a "service", and takes up to %d tasks`, maxTasks)
	}
	if len(c.Limits) > 0 && c.Service != "" {
		return nil, badRequest(`"limits" cover the whole queue: set them without a "service"`)
	}
	return c, cmp.Or(
		c.Queue.checkKeys("max_msgs", "max_bytes", "allow_atomic", jsapi.MetaMaxPriority, jsapi.MetaKeyPriority,
			jsapi.MetaBatchKeep, jsapi.MetaMaxBatches, jsapi.MetaLargeResults, jsapi.MetaKeepRemoved),
		c.History.checkKeys("max_age", "max_msgs", "max_bytes"),
		c.Consumer.checkKeys("max_deliver", "ack_wait", "max_ack_pending", "max_waiting", jsapi.MetaRetryBase,
			jsapi.MetaRetryMax, jsapi.MetaRate, jsapi.MetaTenantRate, jsapi.MetaTenantMaxRunning, jsapi.MetaASCIIHeaders,
			jsapi.MetaBurst, jsapi.MetaTenantBurst))
}

func (p Patch) checkKeys(known ...string) *jsapi.Error {
	for key := range p {
		if !slices.Contains(known, key) {
			return ErrNotMergeable(key, "use one of "+strings.Join(known, ", "))
		}
	}
	return nil
}

// ErrNotMergeable returns the error for a setting that only an update of the whole configuration can change.
func ErrNotMergeable(key, remedy string) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeInvalidJSON, fmt.Sprintf("JOB.CONFIGURE cannot change %.64q: %s", key, remedy))
}

// Apply changes cfg, whose metadata it replaces with a copy. The caller validates the result.
func (p Patch) Apply(cfg any, metadata *map[string]string) *jsapi.Error {
	*metadata = maps.Collect(maps.All(*metadata))
	for key, value := range p {
		format := `{%q:%s}`
		if strings.HasPrefix(key, "holdfast.") {
			format = `{"metadata":{%q:%s}}`
			if string(value) == "null" {
				delete(*metadata, key)
				continue
			}
		}
		if string(value) == "null" || json.Unmarshal(fmt.Appendf(nil, format, key, value), cfg) != nil {
			return badRequest("invalid %s %.64s: metadata takes a string, and limits take a whole number", key, value)
		}
	}
	return nil
}

// Setting returns the value that a consumer has for a key of a Patch, in a form that is only good for comparisons.
func Setting(cfg *jsapi.ConsumerConfig, key string) []byte {
	if strings.HasPrefix(key, "holdfast.") {
		return []byte(cfg.Metadata[key])
	}
	var fields Patch
	encoded, _ := json.Marshal(cfg) //nolint:errchkjson // it was decoded from JSON
	_ = json.Unmarshal(encoded, &fields)
	return fields[key]
}

// ReleaseTasks removes tasks from the configuration of a service, and returns their filters.
func ReleaseTasks(queue *jsapi.StreamConfig, service *jsapi.ConsumerConfig, tasks []string) ([]string, *jsapi.Error) {
	var released []string
	for _, task := range tasks {
		filter, bad := FilterOf(queue, task)
		if bad != nil || !service.IsService() || !slices.Contains(service.FilterSubjects, filter) {
			return nil, badRequest(`service %q has no task %.64q; "holdfast queue info %s" lists its subjects`,
				service.Name, task, queue.Name)
		}
		released = append(released, filter)
	}
	service.FilterSubjects = slices.DeleteFunc(slices.Clone(service.FilterSubjects), func(filter string) bool {
		return slices.Contains(released, filter)
	})
	if len(service.FilterSubjects) == 0 {
		return nil, badRequest(`service %q would have no task left: remove it with "holdfast queue service rm %s %[1]s"`,
			service.Name, queue.Name)
	}
	return released, nil
}
