package consumer

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

// patchFor returns the changes of a JOB.CONFIGURE that apply to one consumer. A change for the whole queue leaves the
// settings that a service has of its own.
func (st *Set) patchFor(cfg *jsapi.ConsumerConfig, changes *declare.Changes) declare.Patch {
	if changes.Service != "" || !cfg.IsService() {
		return changes.Consumer
	}
	rateOf := map[string]string{jsapi.MetaBurst: jsapi.MetaRate, jsapi.MetaTenantBurst: jsapi.MetaTenantRate}
	patch := maps.Clone(changes.Consumer)
	for key := range patch {
		rate, isBurst := rateOf[key]
		if st.hasOwn(cfg, key) || (isBurst && st.hasOwn(cfg, rate)) {
			delete(patch, key)
		}
	}
	return patch
}

// hasOwn reports whether a setting was configured for a service, or differs from that of the default consumer.
func (st *Set) hasOwn(service *jsapi.ConsumerConfig, key string) bool {
	if slices.Contains(ownSettings(service), key) {
		return true
	}
	common := st.defaultConsumer()
	return common != nil && !bytes.Equal(declare.Setting(service, key), declare.Setting(common.cfg, key))
}

func ownSettings(service *jsapi.ConsumerConfig) []string {
	return strings.Fields(service.Metadata[jsapi.MetaOwnSettings])
}

// markOwnSettings records the settings that a request has configured for this service alone.
func (st *Set) markOwnSettings(cfg *jsapi.ConsumerConfig, changes *declare.Changes) {
	if changes.Service == "" || len(changes.Consumer) == 0 || !cfg.IsService() {
		return
	}
	keys := slices.AppendSeq(ownSettings(cfg), maps.Keys(changes.Consumer))
	slices.Sort(keys)
	cfg.Metadata[jsapi.MetaOwnSettings] = strings.Join(slices.Compact(keys), " ")
}
