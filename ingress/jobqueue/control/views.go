package control

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// maxSearchedTenants is how many tenants the search for an ID tries.
const maxSearchedTenants = 20_000

// checkView rejects an unknown view, and the fields that a view would ignore.
func checkView(req *jsapi.JobListRequest) *jsapi.Error {
	if req.View != jsapi.JobViewLimits && (req.Name != "" || req.Value != nil) {
		return badRequest(`"name" and "value" need the view "limits"`)
	}
	return checkFieldsOfView(req)
}

func checkFieldsOfView(req *jsapi.JobListRequest) *jsapi.Error {
	accepted := jsapi.JobListRequest{View: req.View}
	var isValid bool
	var rule string
	switch req.View {
	case "", jsapi.JobViewRetrying, jsapi.JobViewFailing, viewPending, jsapi.JobViewAsks:
		return nil
	case viewEnded:
		isValid = req.State.Final() && req.Batch+req.After == ""
		rule = `needs the "state" done, dead or cancelled, and takes no batch`
	case jsapi.JobViewCounts, viewSummary:
		if req.Labels != "" {
			accepted.Labels, accepted.Tenant, accepted.AllTenants = req.Labels, req.Tenant, req.AllTenants
		}
		isValid, rule = *req == accepted, `accepts no other field than "labels", and with those "tenant"`
	case jsapi.JobViewNext:
		accepted.Tenant, accepted.Limit, accepted.Data = req.Tenant, req.Limit, req.Data
		isValid, rule = *req == accepted, `accepts only "tenant", "limit" and "data"`
	case jsapi.JobViewID:
		accepted.ID, accepted.Tenant, accepted.Limit, accepted.Data = req.ID, req.Tenant, req.Limit, req.Data
		isValid = *req == accepted && req.ID != ""
		rule = `needs "id", and otherwise accepts only "tenant", "limit" and "data"`
	case jsapi.JobViewTenants:
		accepted.Tenant, accepted.From, accepted.Limit = req.Tenant, req.From, req.Limit
		isValid, rule = *req == accepted, `accepts only "tenant", "from" and "limit"`
	case jsapi.JobViewLimits:
		accepted.Name, accepted.Value, accepted.From, accepted.Limit = req.Name, req.Value, req.From, req.Limit
		isValid = *req == accepted && (req.Name != "" || req.Value == nil)
		rule = `accepts only "name", "from" and "limit", and with a name "value"`
	case jsapi.JobViewRemovals:
		accepted.From, accepted.Limit = req.From, req.Limit
		isValid, rule = *req == accepted, `accepts only "from" and "limit"`
	case viewRecords:
		isValid, rule = req.State == "", `takes no "state"`
	default:
		return badRequest(`invalid "view" %.64q: use pending, ended, summary, retrying, failing, asks, next, counts, id, `+
			`tenants, limits or removals`, req.View)
	}
	if !isValid {
		return badRequest("the view %q %s", req.View, rule)
	}
	return nil
}

func (o *listOp) viewSource(s *plan.Stream) source {
	if o.req.Labels != "" {
		return o.labelCountSource(s)
	}
	counts, indexed := o.queue.env.Index.Counts()
	o.page.Partial = !indexed
	switch o.req.View {
	case jsapi.JobViewNext:
		return o.nextSource(s)
	case jsapi.JobViewID:
		return o.idSource(s)
	default:
		o.page.Counts = counts
		if o.req.View == viewSummary {
			o.completeSummary()
		}
		return func(uint64) (uint64, int) { return 0, 0 }
	}
}

// nextSource is the source of JobViewNext. It ignores the position that it is given. The appended zeros end the page.
func (o *listOp) nextSource(s *plan.Stream) source {
	seqs := append(o.queue.env.Index.Upcoming(o.req.Tenant, o.limit()+1), 0, 0)
	return func(uint64) (uint64, int) {
		o.addStored(s, s.Planned(seqs[0]))
		seqs = seqs[1:]
		return seqs[0], 1
	}
}

// idSearch finds an ID in all tenants. The rows of IDs are keyed by a hash that includes the tenant, so it tries the
// tenants of the stored jobs and then those of the records. A job that ends during the search is therefore still found.
type idSearch struct {
	list    *listOp
	planned *plan.Stream

	walking bool      // it is iterating over the tenants that have a lane in a scheduler
	lane    jobs.Name // the last tenant of that iteration
	// The tenants that remain to be tried after that iteration.
	active   []jobs.Name
	recorded []string
	tried    map[jobs.Name]struct{}
}

// idSource is the source of JobViewID. It has no position.
func (o *listOp) idSource(s *plan.Stream) source {
	x := &idSearch{list: o, planned: s, tried: make(map[jobs.Name]struct{})}
	x.tryMsgID(jobs.Name{})
	if o.req.Tenant != "" {
		o.page.Partial, x.recorded = false, []string{o.req.Tenant}
	} else {
		_, owner := o.queue.findDefaultID(x.planned, o.req.ID)
		x.walking, x.active = true, []jobs.Name{{}, owner}
		x.addActive()
	}
	return func(uint64) (uint64, int) {
		tenant, more := x.nextTenant()
		if more && len(x.tried) < maxSearchedTenants && len(o.page.Jobs) < o.limit() {
			x.tryTenant(tenant)
			return 1, 0
		}
		o.page.Partial = o.page.Partial || more
		slices.SortFunc(o.page.Jobs, func(a, b jsapi.JobInfo) int { return cmp.Compare(a.Seq, b.Seq) })
		return 0, 0
	}
}

// addActive adds the active tenants to the search. It is called before and after the iteration over the lanes, during
// which a job may enter or leave a lane.
func (x *idSearch) addActive() {
	tenants, complete := x.list.queue.env.Index.ActiveTenants()
	x.active = append(x.active, tenants...)
	x.list.page.Partial = x.list.page.Partial || !complete
}

func (x *idSearch) nextTenant() (tenant jobs.Name, ok bool) {
	if env := &x.list.queue.env; x.walking {
		x.lane, x.walking = env.Index.NextTenant(x.lane)
		if x.walking {
			return x.lane, true
		}
		x.addActive()
		recorded, complete := env.History.Tenants()
		x.recorded = recorded
		x.list.page.Partial = x.list.page.Partial || !complete
	}
	switch {
	case len(x.active) > 0:
		tenant, x.active = x.active[0], x.active[1:]
	case len(x.recorded) > 0:
		tenant, x.recorded = jobs.TenantName(x.recorded[0]), x.recorded[1:]
	default:
		return tenant, false
	}
	return tenant, true
}

func (x *idSearch) tryTenant(tenant jobs.Name) {
	if _, tried := x.tried[tenant]; !tried {
		x.tried[tenant] = struct{}{}
		x.addJob(x.list.queue.seqOfID(x.planned, tenant, x.list.req.ID))
		x.tryMsgID(tenant)
	}
}

func (x *idSearch) tryMsgID(tenant jobs.Name) {
	if seq, _, ok := x.planned.Dedup(publish.DedupKey(tenant.MsgID([]byte(x.list.req.ID)))); ok {
		x.addJob(seq)
	}
}

func (x *idSearch) addJob(seq uint64) {
	if seq != 0 && !slices.ContainsFunc(x.list.page.Jobs, func(job jsapi.JobInfo) bool { return job.Seq == seq }) {
		x.list.addJobOrRecord(x.planned, seq)
	}
}
