package jsapi

import (
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestAckHeaderIsMatchedInAnyCase(t *testing.T) {
	for lines, want := range map[string]AckLevel{
		"holdfast-ack: quorum": LevelQuorum, "HOLDFAST-ACK: Leader": LevelLeader, "Holdfast-ack:NONE": LevelNone,
		"holdfast-ack: none|Holdfast-Ack: quorum": LevelQuorum, "Holdfast-Ack: quorum|holdfast-ack: none": LevelQuorum,
		"Holdfast-Ack:|holdfast-ack: leader": LevelLeader, "Holdfast-Ack: quorum|holdfast-ack: all": LevelUnset,
	} {
		hdr := block(strings.Split(lines, "|")...)
		var h PublishHeaders
		var got AckLevel
		allocs := testing.AllocsPerRun(1, func() {
			h.Parse(hdr)
			got = lookupAckLevel(h.HoldfastAck)
		})
		if got != want || h.UnknownHoldfast || allocs != 0 {
			t.Errorf("%s: %v, unknown %v, %v allocations; want %v", lines, got, h.UnknownHoldfast, allocs, want)
		}
	}
}

func TestUnknownHoldfastHeadersGetAHint(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{
		"Holdfast-Acks": HdrHoldfastAck, "holdfast.ack": HdrHoldfastAck, "HOLDFAST_ACK": HdrHoldfastAck,
		"Holdfast-Delay": "holdfast.jobs", "holdfast-priority": "holdfast.jobs", "Holdfastness": "", "Host": "",
	} {
		hdr := block("Holdfast-Ack: none", key+": x")
		var h PublishHeaders
		h.Parse(hdr)
		name, hint := UnknownHoldfastHeader(hdr)
		if unknown := want != ""; h.UnknownHoldfast != unknown || (name == key) != unknown || !strings.Contains(hint, want) {
			t.Errorf("%s: unknown %v, name %q, hint %q; want %q", key, h.UnknownHoldfast, name, hint, want)
		}
	}
}

func TestNewMetadataIsMatchedInAnyCaseAndStoredInLowerCase(t *testing.T) {
	t.Parallel()
	type meta = map[string]string
	given := meta{"Holdfast.Min_Ack": "Leader", "holdfast.ack": "QUORUM", "HOLDFAST.ACK": "quorum", "Other": "X"}
	got, err := CheckStreamConfig(&StreamConfig{Name: "S", Metadata: given}, &StreamEnv{})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(meta{MetaMinAck: "leader", MetaAck: "quorum", "Other": "X"}, userMetadata(got.Metadata)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	for want, metadata := range map[string]meta{
		"unknown key":       {"HOLDFAST.x": "1"},
		"unknown ack level": {"Holdfast.ack": "all"},
		"another case":      {"Holdfast.ack": "none", MetaAck: "leader"},
	} {
		_, err := CheckStreamConfig(&StreamConfig{Name: "S", Metadata: metadata}, &StreamEnv{})
		if err == nil || !strings.Contains(err.Description, want) {
			t.Errorf("%v: %v; want %q", metadata, err, want)
		}
	}
}

func TestStreamsStoredWithUncheckedMetadataLoadAndUpdate(t *testing.T) {
	t.Parallel()
	type meta = map[string]string
	for _, tc := range []struct {
		stored meta
		want   AckLevels
	}{
		{meta{"Holdfast.min_ack": "Quorum", "HOLDFAST.x": "1"}, AckLevels{Default: LevelQuorum, Floor: LevelQuorum}},
		{meta{"Holdfast.ack": "all"}, AckLevels{Default: LevelQuorum, Floor: LevelNone}},
		{meta{"Holdfast.min_ack": "quorum", MetaAck: "leader"}, AckLevels{Default: LevelLeader, Floor: LevelNone}},
		{meta{"Holdfast.ack": "none", MetaAck: "quorum"}, AckLevels{Default: LevelQuorum, Floor: LevelNone}},
	} {
		old, err := CheckStreamConfig(&StreamConfig{Name: "S"}, &StreamEnv{})
		if err != nil {
			t.Fatal(err)
		}
		maps.Copy(old.Metadata, tc.stored)
		if got, err := StreamAckLevels(old); got != tc.want || err != nil {
			t.Errorf("loading %v: %+v, %v; want %+v", tc.stored, got, err, tc.want)
		}
		next := old.Clone()
		if got, err := CheckStreamUpdate(old, next, &StreamEnv{}); err != nil || !StreamConfigEqual(got, old) {
			t.Errorf("updating %v: %+v, %v", tc.stored, got, err)
		}
		next.Metadata["Holdfast.new"] = "1"
		if _, err := CheckStreamUpdate(old, next, &StreamEnv{}); err == nil {
			t.Errorf("%v: a new unknown key is accepted", tc.stored)
		}
	}
}

func TestConsumersKeepOnlyTheHoldfastKeysTheyHave(t *testing.T) {
	t.Parallel()
	env := &ConsumerEnv{Stream: &StreamConfig{Name: "S", Replicas: 1}}
	cfg := &ConsumerConfig{Metadata: map[string]string{"Holdfast.rate": "1"}}
	if _, err := CheckConsumerConfig(cfg, env); err == nil {
		t.Error("a new consumer may have an unknown key")
	}
	env.StoredMetadata = cfg.Metadata
	if _, err := CheckConsumerConfig(cfg, env); err != nil {
		t.Errorf("a stored consumer cannot be updated: %v", err)
	}
}
