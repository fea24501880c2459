package api

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// PrepareCreate decodes and validates a STREAM.CREATE, and returns the configuration to store. It does not check whether
// the stream exists.
func PrepareCreate(c *Call, env *jsapi.StreamEnv) (*jsapi.StreamConfig, *jsapi.Error) {
	if e := c.CheckLevel(); e != nil {
		return nil, e
	}
	var req jsapi.StreamConfigRequest
	if e := jsapi.DecodeStrict(c.Body, &req); e != nil {
		return nil, e
	}
	if e := jsapi.CheckStreamRequest(c.Req.Stream, &req.StreamConfig); e != nil {
		return nil, e
	}
	env.Pedantic = req.Pedantic
	return jsapi.CheckStreamConfig(&req.StreamConfig, env)
}

// PrepareUpdate decodes a STREAM.UPDATE, validates it against the current configuration old, and returns the configuration
// to store. old is nil if the stream does not exist, which is reported after the errors of the request itself.
func PrepareUpdate(c *Call, old *jsapi.StreamConfig, env *jsapi.StreamEnv) (*jsapi.StreamConfig, *jsapi.Error) {
	if e := c.CheckLevel(); e != nil {
		return nil, e
	}
	var req jsapi.StreamConfigRequest
	if e := jsapi.DecodeStrict(c.Body, &req); e != nil {
		return nil, e
	}
	env.Pedantic = req.Pedantic
	if old != nil {
		env.StoredMetadata = old.Metadata
	}
	cfg, e := jsapi.CheckStreamConfig(&req.StreamConfig, env)
	if e != nil {
		return nil, e
	}
	if cfg.Name != c.Req.Stream {
		return nil, jsapi.NewError(jsapi.CodeStreamMismatch)
	}
	if old == nil {
		return nil, jsapi.NewError(jsapi.CodeStreamNotFound)
	}
	return jsapi.CheckStreamUpdate(old, cfg, env)
}

// View holds the facts from which a stream's info is built.
type View struct {
	Config    *jsapi.StreamConfig
	Created   time.Time
	State     record.StreamState
	Consumers int
	Domain    string
	Cluster   *jsapi.ClusterInfo
	Version   string // the server's version for the dynamic metadata; "" leaves that metadata out
	// Origins, if set, reports the mirror or the sources of the stream.
	Origins Origins
}

// Origins reports how a stream copies from the origins in its configuration.
type Origins interface {
	Infos(cfg *jsapi.StreamConfig) (mirror *jsapi.StreamSourceInfo, sources []jsapi.StreamSourceInfo)
}

// Info builds the info of a stream.
func (v *View) Info(now time.Time) *jsapi.StreamInfo {
	cfg := v.Config
	if v.Version != "" {
		cfg = cfg.WithDynamicMetadata(v.Version, Level)
	}
	info := &jsapi.StreamInfo{
		Config: *cfg, Created: v.Created, State: State(v.State, v.Consumers),
		Domain: v.Domain, Cluster: v.Cluster, TimeStamp: now,
	}
	if v.Origins != nil {
		info.Mirror, info.Sources = v.Origins.Infos(v.Config)
	}
	return info
}

// State converts a stream's stored counters to their form in replies.
func State(st record.StreamState, consumers int) jsapi.StreamState {
	out := jsapi.StreamState{
		Msgs: st.Messages, Bytes: st.Bytes, FirstSeq: st.FirstSeq, LastSeq: st.LastSeq,
		NumSubjects: int(st.Subjects), Consumers: consumers,
	}
	if st.LastSeq == 0 {
		out.FirstSeq = 0 // a stream that never had a message reports 0, not 1
	}
	if st.Messages > 0 {
		out.FirstTime = utcTime(st.FirstTime)
		out.NumDeleted = int(st.LastSeq - st.FirstSeq + 1 - st.Messages)
	}
	if st.LastTime != 0 {
		out.LastTime = utcTime(st.LastTime)
	}
	return out
}

func utcTime(ns int64) time.Time { return time.Unix(0, ns).UTC() }

// Details adds to st the optional details that a STREAM.INFO has requested: the deleted sequences, and one page of subjects
// with their counts. It returns the paging fields of the subjects.
func Details(s *plan.Stream, req *jsapi.StreamInfoRequest, st *jsapi.StreamState) jsapi.Paged {
	if req.DeletedDetails && st.NumDeleted > 0 {
		st.Deleted = s.AppliedGaps()
	}
	if req.SubjectsFilter == "" {
		return jsapi.Paged{}
	}
	subjects, total := s.AppliedSubjectsPage(req.SubjectsFilter, req.Offset, jsapi.SubjectsLimit)
	page, _, _ := jsapi.Page(total, req.Offset, jsapi.SubjectsLimit)
	if total == 0 {
		return jsapi.Paged{}
	}
	page.Offset = max(req.Offset, 0) // JetStream echoes the requested offset, even beyond the end
	st.Subjects = make(map[string]uint64)
	size := 0
	for i, row := range subjects {
		size += len(row.Subject) + subjectOverhead
		if size > MaxSubjectsBytes && i > 0 {
			page.Limit = i
			break
		}
		st.Subjects[row.Subject] = row.Count
	}
	return page
}

// MaxSubjectsBytes bounds the subjects in one reply to STREAM.INFO, so that long subjects do not make it huge. Clients
// request the rest with an offset.
const MaxSubjectsBytes = 8 << 20

// subjectOverhead estimates the bytes of JSON that a subject needs in addition to its name.
const subjectOverhead = 24
