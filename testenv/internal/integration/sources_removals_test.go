package integration

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func payloadsOf(t *testing.T, s jetstream.Stream) string {
	t.Helper()
	info, err := s.Info(bounded(t))
	noError(t, err)
	var payloads []string
	for seq := uint64(1); seq <= info.State.LastSeq; seq++ {
		if m, err := s.GetMsg(bounded(t), seq); !errors.Is(err, jetstream.ErrMsgNotFound) {
			noError(t, err)
			payloads = append(payloads, string(m.Data))
		}
	}
	return strings.Join(payloads, " ")
}

// The same expectations hold for Holdfast and for nats-server.
func TestCopiesRemoveMessagesOnlyByTheirOwnSettings(t *testing.T) {
	t.Parallel()
	for name, url := range map[string]string{"holdfast": testenv.Start(t).URL(), "nats-server": startJetStream(t, "").ClientURL()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkRemovalsInCopies(t, testcluster.Connect(t, url))
		})
	}
}

func checkRemovalsInCopies(t *testing.T, js jetstream.JetStream) {
	from := &jetstream.StreamSource{Name: "O"}
	origin := createStream(t, js, jetstream.StreamConfig{
		Name: "O", Subjects: []string{"o.>"}, AllowRollup: true, AllowMsgSchedules: true,
		RePublish: &jetstream.RePublish{Source: "o.>", Destination: "again.>"},
	})
	republished := createStream(t, js, jetstream.StreamConfig{Name: "AGAIN", Subjects: []string{"again.>"}})
	var copies []jetstream.Stream
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "MIRROR", Mirror: from},
		{Name: "AUDIT", Sources: []*jetstream.StreamSource{from}, DenyPurge: true, DenyDelete: true},
		{Name: "ROLLING_MIRROR", Mirror: from, AllowRollup: true},
		{Name: "ROLLING_SOURCE", Sources: []*jetstream.StreamSource{from}, AllowRollup: true},
	} {
		copies = append(copies, createStream(t, js, cfg))
	}

	var all []string
	// publish waits for the copies, and then expects all messages in those without rollups and rolledUp in the others.
	publish := func(subject, payload string, header nats.Header, rolledUp string) {
		t.Helper()
		ack, err := js.PublishMsg(bounded(t), &nats.Msg{Subject: subject, Data: []byte(payload), Header: header})
		noError(t, err)
		all = append(all, payload)
		for _, s := range copies {
			cfg := awaitInfo(bounded(t), t, s, func(info *jetstream.StreamInfo) bool { return info.State.LastSeq == ack.Sequence }).Config
			want := strings.Join(all, " ")
			if cfg.AllowRollup {
				want = rolledUp
			}
			awaitMessages(t, s, uint64(len(strings.Fields(want))))
			if got := payloadsOf(t, s); got != want {
				t.Fatalf("%s holds %q, want %q", cfg.Name, got, want)
			}
		}
	}
	publish("o.a", "a1", nil, "a1")
	publish("o.b", "b1", nil, "a1 b1")
	publish("o.a", "delete", nats.Header{"KV-Operation": {"DEL"}}, "a1 b1 delete")
	publish("o.a", "purge", nats.Header{"KV-Operation": {"PURGE"}, "Nats-Rollup": {"sub"}}, "b1 purge")
	schedule := nats.Header{"Nats-Schedule": {"@every 24h"}, "Nats-Schedule-Target": {"o.b"}}
	publish("o.s", "daily", schedule, "b1 purge daily")
	publish("o.s", "replaced", schedule, "b1 purge replaced")
	publish("o.c", "cancel", nats.Header{"Nats-Scheduler": {"o.s"}, "Nats-Schedule-Next": {"purge"}}, "b1 purge cancel")
	noError(t, origin.DeleteMsg(bounded(t), 2))
	noError(t, origin.Purge(bounded(t)))
	publish("o.b", "b2", nil, "b1 purge cancel b2")
	publish("o.c", "all", nats.Header{"Nats-Rollup": {"all"}}, "all")
	publish("o.c", "end", nil, "all end")

	// A republished message is an ordinary publish, which a stream rejects if it does not allow one of its headers.
	poll.For(t, "the last message is republished", func() bool { return slices.Contains(strings.Fields(payloadsOf(t, republished)), "end") })
	if got, want := payloadsOf(t, republished), "a1 b1 delete b2 end"; got != want {
		t.Errorf("the stream of republished messages holds %q, want %q", got, want)
	}
}
