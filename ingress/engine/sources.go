package engine

import (
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/source"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// syncSources makes the mirror or the sources of a loaded stream follow its applied description. They wait for the end
// of an import.
func (st *stream) syncSources() {
	cfg := st.applied.Config
	hasNoSources := st.sources == nil && !source.Configured(cfg)
	if hasNoSources || st.Gone || st.Row.Phase == record.StreamDeleting || st.Plan() == nil {
		return
	}
	if st.applied.Import.Open() {
		cfg = &jsapi.StreamConfig{}
	}
	if st.sources == nil {
		st.sources = st.e.sources.NewSet(&st.Stream, st.account.Conn)
	}
	st.sources.Configure(st.e.ctx, cfg)
}

// configToUpdate returns the configuration that an update is checked against. A stream may become a mirror while it is
// being imported, which is how an import keeps a new mirror from copying at the same time.
func (st *stream) configToUpdate(ac *api.Call) *jsapi.StreamConfig {
	var update jsapi.StreamConfig
	if !st.Target.Import.Open() || json.Unmarshal(ac.Body, &update) != nil {
		return st.Config()
	}
	old := *st.Config()
	old.Mirror = update.Mirror
	return &old
}

// describeMirror puts what other streams need to know of a mirror into its directory row.
func describeMirror(row *record.StreamRow, cfg *jsapi.StreamConfig) {
	row.Mirror, row.MirrorDirect = "", false
	if cfg.Mirror != nil {
		row.Mirror, row.MirrorDirect = cfg.Mirror.Name, cfg.MirrorDirect
	}
}

// changesMirror reports whether a configuration changes what describeMirror has stored.
func changesMirror(row record.StreamRow, cfg *jsapi.StreamConfig) bool {
	origin, direct := row.Mirror, row.MirrorDirect
	describeMirror(&row, cfg)
	return row.Mirror != origin || row.MirrorDirect != direct
}

// alternates lists a stream and its mirrors. As in JetStream, it is empty on a single node or without a mirror.
func (st *stream) alternates(cluster *jsapi.ClusterInfo) (list []jsapi.StreamAlternate) {
	if cluster == nil || len(cluster.Replicas) == 0 {
		return nil
	}
	add := func(name string) {
		list = append(list, jsapi.StreamAlternate{Name: name, Domain: st.e.mgr.cfg.Domain, Cluster: cluster.Name})
	}
	add(st.name)
	for _, row := range st.e.mgr.Dir.Mirrors(st.Row.Account, st.name) {
		if row.Name != st.name {
			add(row.Name)
		}
	}
	if len(list) == 1 {
		return nil
	}
	return list
}
