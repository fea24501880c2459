package reason

import (
	"regexp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	tenantFull      = "tenant_full"
	briefTenantFull = "the tenant is full"
	// AllTenantsRequired is the reason of jsapi.ErrAllTenantsRequired.
	AllTenantsRequired = "all_tenants_required"
	// IDTaken is the reason of a job whose ID belongs to a job of another task.
	IDTaken      = "id_taken"
	briefIDTaken = "the ID belongs to another task"
)

// rules are anchored, so that a user's text in another error cannot match. docs/reference/job-protocol.md lists the reasons.
var rules = []struct { //nolint:gochecknoglobals // a constant table
	reason      string
	description *regexp.Regexp
}{
	{"tenant_required", regexp.MustCompile(`^queue \S+ takes the tenant from token`)},
	{AllTenantsRequired, regexp.MustCompile(`^the labels select jobs of a tenant`)},
	{tenantFull, regexp.MustCompile(`^(tenant ".*" has reached its limit of \d+ stored jobs|` + briefTenantFull + `$)`)},
	{IDTaken, regexp.MustCompile(`^(the ID belongs to job \d+ of another task, |` + briefIDTaken + `$)`)},
	{"lease_lost", regexp.MustCompile(`^lease lost:`)},
	{"same_limit", regexp.MustCompile(`^job \d+ holds a slot of the limit `)},
	{"queue_case", regexp.MustCompile(`^queue "\S+" differs only in case`)},
	{"unique_not_held", regexp.MustCompile(`^no job of task ".*" and this tenant holds the unique name`)},
	{"lost_in_restore", regexp.MustCompile(`^there is no job \d+: the queue was restored`)},
	{"queue_replaced", regexp.MustCompile(`^job \d+ belongs to a queue that was deleted`)},
	{"feature_level", regexp.MustCompile(` needs cluster feature level \d+, but the cluster is at level \d+: [^"]*$`)},
	{"unsupported", regexp.MustCompile(`^(invalid JSON: json: unknown field |invalid "view" |the JetStream API call )`)},
}

// Add returns a copy of an error with its reason, or the error itself if it has none. It accepts nil.
func Add(e *jsapi.Error) *jsapi.Error {
	if e == nil {
		return nil
	}
	for _, rule := range rules {
		if rule.description.MatchString(e.Description) {
			named := *e
			named.Reason = rule.reason
			return &named
		}
	}
	return e
}

// Brief returns what an error keeps of its description where there is no space for it. That is nothing, except for the
// errors that reject jobs in great numbers, which must keep their reason.
func Brief(e *jsapi.Error) string {
	return map[string]string{tenantFull: briefTenantFull, IDTaken: briefIDTaken}[Add(e).Reason]
}
