package upgrade

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A manifest describes a fixture.
type manifest struct {
	sets

	NodeID  string
	Groups  int
	Streams map[string]stream
	// Unacked lists, by "stream/consumer", the messages that the consumer has yet to get acknowledged.
	Unacked map[string][]unacked
	// Backup is false for the first release, which had none.
	Backup bool `json:",omitempty"`
	// These are set from 0.3.0 on. Copies is the node's --copies, and Archived the stream in the stream archive.
	Mirrors  bool   `json:",omitempty"`
	Copies   int    `json:",omitempty"`
	Archived string `json:",omitempty"`
	// RaisedGroups is the number of groups after `cluster groups`, from 0.5.0 on.
	RaisedGroups int `json:",omitempty"`
	// Verified has the metrics that say when each group was verified, from 0.8.0 on.
	Verified []string `json:",omitempty"`
	// Continuous is set from 0.9.0 on, whose fixtures have a continuous archive.
	Continuous bool `json:",omitempty"`
}

// A stream is everything that a client can read about a stream without changing it.
type stream struct {
	Config    *jetstream.StreamConfig
	Created   time.Time
	State     jetstream.StreamState
	Messages  []message
	Consumers map[string]consumer
}

const maxData = 256 << 10

type message struct {
	Sequence uint64
	Subject  string
	Time     time.Time
	Header   nats.Header `json:",omitempty"`
	Data     []byte      `json:",omitempty"`
	// Digest replaces data that is longer than maxData.
	Digest string `json:",omitempty"`
}

type consumer struct {
	Config              jetstream.ConsumerConfig
	Created             time.Time
	Delivered, AckFloor [2]uint64 // consumer sequence, stream sequence
	AckPending          int
	Redelivered         int
	Pending             uint64
}

type unacked struct {
	Sequence   uint64
	Deliveries uint64 `json:",omitempty"`
	Reply      string `json:",omitempty"` // ack subject of the last delivery
}

// readStreams reads all streams, messages and consumers, except those that a client keeps changing.
func readStreams(t *testing.T, js jetstream.JetStream) map[string]stream {
	t.Helper()
	ctx := bounded(t)
	streams := map[string]stream{}
	names := js.StreamNames(ctx)
	for name := range names.Name() {
		if strings.HasPrefix(name, loadPrefix) {
			continue
		}
		s, err := js.Stream(ctx, name)
		must(t, err)
		info, err := s.Info(ctx, jetstream.WithDeletedDetails(true), jetstream.WithSubjectFilter(">"))
		must(t, err)
		dropServerMetadata(info.Config.Metadata)
		slices.Sort(info.State.Deleted)
		streams[name] = stream{
			Config: &info.Config, Created: info.Created, State: info.State,
			Messages: readMessages(t, s, info.State.LastSeq), Consumers: readConsumers(t, s),
		}
	}
	must(t, names.Err())
	return streams
}

// readMessages asks for every sequence from 1, so that a deleted message that came back is seen.
func readMessages(t *testing.T, s jetstream.Stream, last uint64) (messages []message) {
	t.Helper()
	ctx := bounded(t)
	for seq := uint64(1); seq <= last; seq++ {
		m, err := s.GetMsg(ctx, seq)
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		must(t, err)
		read := message{Sequence: m.Sequence, Subject: m.Subject, Time: m.Time, Header: m.Header, Data: m.Data}
		if len(m.Data) > maxData {
			read.Data, read.Digest = nil, fmt.Sprintf("%x", sha256.Sum256(m.Data))
		}
		messages = append(messages, read)
	}
	return messages
}

func readConsumers(t *testing.T, s jetstream.Stream) map[string]consumer {
	t.Helper()
	consumers := map[string]consumer{}
	list := s.ListConsumers(bounded(t))
	for c := range list.Info() {
		if strings.HasPrefix(c.Name, "JS_SRC_") { // it is reset whenever its source connects
			continue
		}
		dropServerMetadata(c.Config.Metadata)
		if isJobQueue(&s.CachedInfo().Config) {
			c.NumPending = 0 // it grows as delays end; jobSet.check compares the counts
		}
		consumers[c.Name] = consumer{
			Config: c.Config, Created: c.Created,
			Delivered:  [2]uint64{c.Delivered.Consumer, c.Delivered.Stream},
			AckFloor:   [2]uint64{c.AckFloor.Consumer, c.AckFloor.Stream},
			AckPending: c.NumAckPending, Redelivered: c.NumRedelivered, Pending: c.NumPending,
		}
	}
	must(t, list.Err())
	return consumers
}

// dropServerMetadata removes the keys that describe the running server instead of stored data.
func dropServerMetadata(metadata map[string]string) {
	maps.DeleteFunc(metadata, func(key, _ string) bool { return strings.HasPrefix(key, "_nats.") })
}

// fetch returns the next n messages of a consumer.
func fetch(t *testing.T, c jetstream.Consumer, n int) (messages []jetstream.Msg) {
	t.Helper()
	if n == 0 {
		return nil
	}
	batch, err := c.Fetch(n)
	must(t, err)
	for m := range batch.Messages() {
		messages = append(messages, m)
	}
	if errors.Is(batch.Error(), jetstream.ErrConsumerLeadershipChanged) { // a cluster with --copies spreads its leaders at any time
		return append(messages, fetch(t, c, n-len(messages))...)
	}
	must(t, batch.Error())
	if len(messages) != n {
		t.Fatalf("consumer %s delivered %d messages, want %d", c.CachedInfo().Name, len(messages), n)
	}
	return messages
}

// nak asks for a redelivery and waits for the confirmation.
func nak(t *testing.T, js jetstream.JetStream, reply string) {
	t.Helper()
	_, err := js.Conn().RequestWithContext(bounded(t), reply, []byte("-NAK"))
	must(t, err)
}
