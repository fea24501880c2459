package metaapi

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Rules validates requests against what the cluster supports and what the quotas allow. The metadata leader and the
// engines share it. Its fields must not change once it is in use.
type Rules struct {
	Config *ports.Config
	Dir    *directory.Directory
	Quota  *quota.Ledger
	// Read returns this node's replica of a group, or nil.
	Read func(group uint32) plan.Store

	origins originCache
}

// Voters returns the number of voters of a group, at least 1.
func (r *Rules) Voters(group uint32) int {
	return max(r.Config.Voters(group), 1)
}

// Cluster describes the leader and replicas of a group.
func (r *Rules) Cluster(group uint32) *jsapi.ClusterInfo { return r.Config.DescribeGroup(group) }

// Clustered returns c unless it describes a single node. Replies other than infos show only that, as in JetStream.
func Clustered(c *jsapi.ClusterInfo) *jsapi.ClusterInfo {
	if c == nil || len(c.Replicas) == 0 {
		return nil
	}
	return c
}

// Precheck is api.Precheck, except that a group with several voters accepts step-downs.
func (r *Rules) Precheck(ac *api.Call, group uint32) *jsapi.Error {
	if request.IsStepDown(ac.Req.Verb) && r.Voters(group) > 1 {
		return ac.CheckLevel()
	}
	return api.Precheck(ac)
}

// accountEnv returns the limits that apply to the streams of an account.
func (r *Rules) accountEnv(account string, group uint32) *jsapi.StreamEnv {
	env := r.Quota.Limits().StreamEnv(account)
	env.MaxVoters, env.CheckSubject, env.Lookup = r.Voters(group), r.Config.CheckSubject, r.lookup(account)
	return env
}

// createEnv is accountEnv for a create. The rules on max_bytes are left to Admit, which applies them in JetStream's
// order.
func (r *Rules) createEnv(account string, group uint32) *jsapi.StreamEnv {
	env := &jsapi.StreamEnv{MaxVoters: r.Voters(group), CheckSubject: r.Config.CheckSubject}
	env.MaxDuplicates = r.Quota.Limits().StreamEnv(account).MaxDuplicates
	return env
}

// PrepareUpdate decodes a STREAM.UPDATE and applies the checks that do not depend on the stream's consumers.
func (r *Rules) PrepareUpdate(
	ac *api.Call, row *record.StreamRow, old *jsapi.StreamConfig,
) (*jsapi.StreamConfig, *jsapi.Error) {
	cfg, bad := api.PrepareUpdate(ac, old, r.accountEnv(row.Account, row.Group))
	if bad == nil {
		bad = r.checkOrigins(row.Account, cfg)
	}
	if bad == nil {
		bad = r.checkPlacement(row.Group, old.Placement, cfg.Placement)
	}
	if bad == nil {
		bad = cmp.Or(r.checkNewPartners(row, old, cfg), r.checkFeatureLevel(cfg))
	}
	return cfg, bad
}

// AnswerCreate replies to a STREAM.CREATE of an existing stream. It succeeds only if the configuration is the same.
func (r *Rules) AnswerCreate(ac *api.Call, v *api.View, row *record.StreamRow, now time.Time) {
	env := r.accountEnv(row.Account, row.Group)
	env.StoredMetadata = v.Config.Metadata
	cfg, bad := api.PrepareCreate(ac, env)
	if bad == nil && !jsapi.StreamConfigEqual(cfg, v.Config) {
		bad = jsapi.NewError(jsapi.CodeStreamNameExist)
	}
	if bad != nil {
		ac.Error(bad)
		return
	}
	info := v.Info(now)
	info.Domain, info.Cluster = "", Clustered(info.Cluster)
	ac.Answer(jsapi.StreamCreateResponse{
		Response: jsapi.NewResponse(ac.Req.Verb), StreamInfo: info, DidCreate: true,
	})
}

// checkNewStream rejects what only a stream of an earlier release may have.
func (r *Rules) checkNewStream(account string, group uint32, cfg *jsapi.StreamConfig) *jsapi.Error {
	if _, known := r.Dir.Row(account, cfg.Name); known != 0 {
		return nil
	}
	if cfg.FirstSeq > jsapi.MaxFirstSeq {
		return jsapi.ErrInvalidConfig(fmt.Sprintf("first sequence can not be larger than %d", uint64(jsapi.MaxFirstSeq)))
	}
	if bad := cmp.Or(r.checkOrigins(account, cfg), r.checkFeatureLevel(cfg)); bad != nil {
		return bad
	}
	return r.checkPlacement(group, nil, cfg.Placement)
}

// checkFeatureLevel rejects a setting that a node of an earlier release would not accept in an update.
func (r *Rules) checkFeatureLevel(cfg *jsapi.StreamConfig) *jsapi.Error {
	if cfg.Metadata[jsapi.MetaKeepRemoved] == "" {
		return nil
	}
	features := leader.Features{Current: r.Config.FeatureLevel, Hold: r.Config.FeatureLevelHold}
	return features.Require(removal.Level, jsapi.MetaKeepRemoved)
}

// checkPlacement rejects a new placement in a cluster, where it would promise that some nodes do not store the stream.
// A single node keeps it without effect, as a single JetStream server does. old may be nil.
func (r *Rules) checkPlacement(group uint32, old, p *jsapi.Placement) *jsapi.Error {
	if p == nil || (old != nil && old.Cluster == p.Cluster && slices.Equal(old.Tags, p.Tags)) {
		return nil
	}
	c := Clustered(r.Cluster(group))
	if c == nil || (len(p.Tags) == 0 && p.Cluster == c.Name) {
		return nil
	}
	return jsapi.ErrInvalidConfig("placement is not supported by this version of Holdfast: " +
		"Holdfast chooses the nodes that store a stream; remove the cluster and the tags")
}

// CheckSubjects returns the first reason why one of the subjects cannot be subscribed.
func (r *Rules) CheckSubjects(subjects ...string) error {
	for _, subject := range subjects {
		if err := r.Config.CheckSubject(subject); err != nil {
			return err
		}
	}
	return nil
}
