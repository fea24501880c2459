package removal

import (
	"crypto/sha256"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// The names of the conditions in Removal.Hashed. A label's name follows its prefix, and so does a token's position.
const (
	byTenant = "tenant"
	byKey    = "key"
	byLabel  = "label "
	byToken  = "token "
)

// SetSelection records a selection, which may be nil. Tenants, keys and labels are data of jobs, which may be erased before
// the removal expires, so it keeps only their hash. The hash also replaces the tokens of the filter that may be a tenant
// or a part of a key.
func (r *Removal) SetSelection(s *jsapi.JobSelection, queue *jsapi.JobQueue) {
	if s == nil {
		return
	}
	if s.Tenant != "" {
		r.Hashed = append(r.Hashed, byTenant)
	}
	if s.Key != "" {
		r.Hashed = append(r.Hashed, byKey)
	}
	for _, name := range slices.Sorted(maps.Keys(maps.Collect(s.Labels.All()))) {
		r.Hashed = append(r.Hashed, byLabel+name)
	}
	tokens := strings.Split(s.Filter, ".")
	for i, token := range tokens {
		isLiteral := token != "" && token != "*" && token != ">"
		if isLiteral && (queue.KeyFromSubject || queue.TenantToken == i+1) {
			r.Hashed = append(r.Hashed, byToken+strconv.Itoa(i+1))
			tokens[i] = "*"
		}
	}
	r.Selection = &jsapi.JobSelection{State: s.State, Task: s.Task, Filter: strings.Join(tokens, ".")}
	r.Hash = HashOf(r.Hashed, &jsapi.JobInfo{Subject: s.Filter, Tenant: s.Tenant, Key: s.Key, Labels: s.Labels})
}

// HashOf returns the hash of a job's values for a Removal.Hashed. It equals Removal.Hash if the job meets those conditions.
func HashOf(conditions []string, job *jsapi.JobInfo) []byte {
	if len(conditions) == 0 {
		return nil
	}
	var values []byte
	for _, condition := range conditions {
		values = codec.AppendField(codec.AppendField(values, condition), valueOf(condition, job))
	}
	sum := sha256.Sum256(values)
	return sum[:]
}

func valueOf(condition string, job *jsapi.JobInfo) string {
	if name, ok := strings.CutPrefix(condition, byLabel); ok {
		return job.Labels.Get(name)
	}
	if text, ok := strings.CutPrefix(condition, byToken); ok {
		position, _ := strconv.Atoi(text) // SetSelection has written it
		return jsapi.Token(job.Subject, position-1)
	}
	if condition == byTenant {
		return job.Tenant
	}
	return job.Key
}

// SelectsAll reports whether the selection is the whole queue.
func (r *Removal) SelectsAll() bool {
	s := r.Selection
	return s != nil && len(r.Hashed) == 0 && (*s == jsapi.JobSelection{} || *s == jsapi.JobSelection{Filter: ">"})
}
