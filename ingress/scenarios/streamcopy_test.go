package scenarios_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server/archive"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type archiveEntry struct {
	archive.Header
	body string
}

func documentEntry(name, body string) archiveEntry {
	return archiveEntry{archive.Header{Name: name, PayloadSize: int64(len(body))}, body}
}

func stateEntry(last uint64, consumers int) archiveEntry {
	return documentEntry("state.json", fmt.Sprintf(`{"first_seq":1,"last_seq":%d,"consumer_count":%d}`, last, consumers))
}

func consumerEntry(name, state string) archiveEntry {
	return documentEntry("consumers/"+name,
		fmt.Sprintf(`{"config":{"durable_name":%q,"ack_policy":"explicit","max_ack_pending":-1},"state":%s}`, name, state))
}

// messageEntries returns messages of 1,000 bytes that do not compress.
func messageEntries(seqs ...uint64) (entries []archiveEntry) {
	random := rand.NewChaCha8([32]byte{})
	for _, seq := range seqs {
		body := make([]byte, 1000)
		_, _ = random.Read(body)
		entries = append(entries, archiveEntry{
			archive.Header{Name: "s.a", Sequence: seq, Timestamp: time.Now().UnixNano(), PayloadSize: 1000}, string(body),
		})
	}
	return entries
}

func upToSeq(last uint64) (seqs []uint64) {
	for seq := range last {
		seqs = append(seqs, seq+1)
	}
	return seqs
}

// encodeArchive uses nats-server's encoder, with a compressed block for each entry. The last entry is left to the caller.
func encodeArchive(entries ...archiveEntry) []byte {
	var out bytes.Buffer
	blocks := s2.NewWriter(&out, s2.WriterConcurrency(1), s2.WriterBlockSize(4<<10))
	w := archive.NewWriter(blocks)
	for _, e := range entries {
		_ = w.WriteHeader(&e.Header)
		_, _ = w.Write([]byte(e.body))
		_ = blocks.Flush()
	}
	return out.Bytes()
}

func wholeArchive(seqs ...uint64) []byte {
	head := []archiveEntry{stateEntry(slices.Max(seqs), 1), consumerEntry("C", "{}")}
	return encodeArchive(slices.Concat(head, messageEntries(seqs...), []archiveEntry{{}})...)
}

func restoreRequest(settings m) m {
	cfg := m{"name": "S", "subjects": []string{"s.>"}}
	for k, v := range settings {
		cfg[k] = v
	}
	return m{"config": cfg}
}

func (n *node) beginRestore(settings m) (subject string) {
	n.T.Helper()
	return must[jsapi.RestoreResponse](n, "STREAM.RESTORE.S", restoreRequest(settings)).DeliverSubject
}

// sendChunks returns the inbox of the first chunk that is not acknowledged, or "".
func (n *node) sendChunks(subject string, data []byte) string {
	n.T.Helper()
	for chunk := range slices.Chunk(data, 16<<10) {
		if inbox := n.Publish(subject, "", string(chunk)); n.Reply(inbox).Body != "" {
			return inbox
		}
	}
	return ""
}

// restore returns the inbox that has the result.
func (n *node) restore(settings m, data []byte) string {
	n.T.Helper()
	subject := n.beginRestore(settings)
	if inbox := n.sendChunks(subject, data); inbox != "" {
		return inbox
	}
	return n.Publish(subject, "", "")
}

func (n *node) wantRestored(inbox string, messages uint64) {
	n.T.Helper()
	var got jsapi.StreamCreateResponse
	body := n.Reply(inbox).Body
	if err := json.Unmarshal([]byte(body), &got); err != nil || got.StreamInfo == nil || got.State.Msgs != messages {
		n.T.Fatalf("restore replied %s, want a stream with %d messages", body, messages)
	}
}

// wantNothingRestored checks the directory, the store and the subscriptions.
func (n *node) wantNothingRestored() {
	n.T.Helper()
	if row, version := n.Directory().Row("A", "S"); version != 0 {
		n.T.Fatalf("the directory has %+v", row)
	}
	err := errors.Join(
		n.Group.Store.Streams(func(s record.StoredStream) bool {
			n.T.Errorf("stream %d is stored", s.ID)
			return true
		}),
		n.Group.Store.AllConsumers(func(c record.StoredConsumer) bool {
			n.T.Errorf("a consumer of stream %d is stored", c.Stream)
			return true
		}))
	if err != nil {
		n.T.Fatal(err)
	}
	n.wantNoCopySubscription()
}

func (n *node) wantNoCopySubscription() {
	n.T.Helper()
	for _, subject := range n.Hub.Client.Subjects() {
		if strings.HasPrefix(subject, "$JS.SNAPSHOT.") {
			n.T.Fatalf("%s is still subscribed", subject)
		}
	}
}

func TestRestoreRejectsBadArchives(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		good, end := wholeArchive(upToSeq(50)...), archiveEntry{}
		flipped := slices.Clone(good)
		flipped[len(good)/2] ^= 1
		var legacy bytes.Buffer
		w := s2.NewWriter(&legacy, s2.WriterConcurrency(1))
		_, _ = w.Write([]byte("meta.inf\x00\x00"))
		_ = w.Close()
		huge, future, spaced := messageEntries(1)[0], messageEntries(1)[0], messageEntries(1)[0]
		huge.PayloadSize, future.Timestamp, spaced.Name = 1<<62, time.Now().Add(time.Hour).UnixNano(), "s.a b"
		two, plain := messageEntries(1, 2), stateEntry(2, 0)
		for _, c := range []struct {
			text     string
			data     []byte
			settings m
		}{
			{"is truncated", nil, nil},
			{"is truncated", good[:len(good)/2], nil},
			{"is truncated", good[:len(good)-1], nil},
			{"is truncated", encodeArchive(plain, two[0], two[1]), nil},
			{"corrupt", flipped, nil},
			{"corrupt", []byte("some other file"), nil},
			{"2.14 or earlier", legacy.Bytes(), nil},
			{"expected state.json", encodeArchive(two[0], end), nil},
			{"invalid sequences", encodeArchive(stateEntry(1<<63, 0), end), nil},
			{"expected consumers/", encodeArchive(stateEntry(2, 1), two[0], end), nil},
			{"data follows", encodeArchive(plain, end, two[0]), nil},
			{"out of order", encodeArchive(plain, two[1], two[0], end), nil},
			{"max_payload", encodeArchive(plain, huge), nil},
			{"in the future", encodeArchive(plain, future, end), nil},
			{"invalid subject", encodeArchive(plain, spaced, end), nil},
			{"larger than 64 MiB", encodeArchive(archiveEntry{Header: archive.Header{Name: "state.json", PayloadSize: 1 << 40}}), nil},
			{"no valid state", encodeArchive(stateEntry(2, 1), consumerEntry("C", `{"pending":{"1":null}}`), end), nil},
			{"invalid consumer name", encodeArchive(stateEntry(2, 1), consumerEntry("a.>", "{}"), end), nil},
			{"already exists", encodeArchive(stateEntry(2, 2), consumerEntry("C", "{}"), consumerEntry("C", "{}"), end), nil},
			{"maximum consumers", encodeArchive(stateEntry(2, 2), consumerEntry("C", "{}"), consumerEntry("D", "{}")), m{"max_consumers": 1}},
			{"max_msgs of 49", good, m{"max_msgs": 49}},
			{"max_bytes of 20000", good, m{"max_bytes": 20000}},
			{"max_msgs_per_subject of 1", good, m{"max_msgs_per_subject": 1}},
			{"max_msg_size of 999", good, m{"max_msg_size": 999}},
		} {
			n.WantError(n.restore(c.settings, c.data), jsapi.CodeStreamRestore, c.text)
			n.wantNothingRestored()
		}
		n.wantRestored(n.restore(m{"max_msgs": 50, "max_msg_size": 1000, "sealed": true}, good), 50)
		n.WantError(n.Publish("s.a", "", "x"), jsapi.CodeStreamSealed, "")
		n.WantError(n.Send("$JS.API.STREAM.RESTORE.S", "", `{"config":{"name":"S"}}`), jsapi.CodeStreamNameExistRestoreFailed, "")
	})
}

func TestInterruptedRestoreLeavesNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		data := wholeArchive(upToSeq(700)...)
		most := data[:len(data)*9/10] // more than one step
		n.sendChunks(n.beginRestore(nil), most)
		n.WantError(n.Send("$JS.API.STREAM.INFO.S", "", ""), jsapi.CodeStreamNotFound, "")
		n.WantError(n.Send("$JS.API.STREAM.CREATE.S", "", `{"name":"S"}`), jsapi.CodeStreamNameExist, "restore in progress")
		if n.Hub.Client.Inject(Msg{Subject: "s.a"}) != 0 {
			t.Fatal("the stream takes publishes before its restore is complete")
		}
		pass(11 * time.Second) // the client has gone
		n.wantNothingRestored()

		subject := n.beginRestore(nil)
		n.sendChunks(subject, most)
		n.FailOver()
		n.WantError(n.sendChunks(subject, data[len(most):]), jsapi.CodeStreamRestore, "leader changed")
		n.wantNothingRestored()

		// The term ends before the last step commits. The next leader replies.
		subject = n.beginRestore(nil)
		n.sendChunks(subject, data)
		n.Term.Hold()
		last := n.Publish(subject, "", "")
		n.Term.Commit() // the remaining messages
		n.FailOver()
		n.WantError(last, jsapi.CodeStreamRestore, "leader changed")
		n.wantNothingRestored()

		// It ends after that, before the stream is live.
		subject = n.beginRestore(nil)
		n.sendChunks(subject, data)
		n.Term.Hold()
		last = n.Publish(subject, "", "")
		n.Term.Commit()
		n.Hub.Client.FailFlush(record.ErrClosed)
		n.Term.Release()
		n.WantNoReply(last, "the stream is not live")
		n.Hub.Client.FailFlush(nil)
		n.FailOver()
		n.wantRestored(last, 700)
		if got := n.ConsumerInfo("C").NumPending; got != 700 {
			t.Fatalf("%d messages pending, want 700", got)
		}
	})
}

func TestRestoreOfGapsAndManyPendingMessagesSurvivesARebuild(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const pending, far, last = 5000, 1 << 40, 1 << 50
		var rows []string
		for seq := range pending {
			rows = append(rows, fmt.Sprintf(`"%d":{"Sequence":%[1]d,"Timestamp":%d}`, seq+1, time.Now().UnixNano()))
		}
		state := `{"delivered":{"consumer_seq":5000,"stream_seq":5000},"pending":{` + strings.Join(rows, ",") + "}}"
		head := []archiveEntry{stateEntry(last, 1), consumerEntry("C", state)}
		data := encodeArchive(slices.Concat(head, messageEntries(1, 60000, 120000, far), []archiveEntry{{}})...)
		subject := n.beginRestore(nil)
		n.Replan(func() { n.Publish(subject, "", string(data)) })
		n.wantRestored(n.Publish(subject, "", ""), 4)
		if info := n.ConsumerInfo("C"); info.NumAckPending != pending || info.NumPending != 3 {
			t.Fatalf("consumer %+v", info)
		}
		n.WantAck(n.Publish("s.a", "", "x"), fmt.Sprintf(`{"stream":"S","seq":%d}`, last+1))
	})
}

func TestRestoreAcknowledgesChunksWhileCommitsAreSlow(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		data, subject := wholeArchive(upToSeq(2000)...), n.beginRestore(nil)
		n.Term.Hold()
		for chunk := range slices.Chunk(data, 128<<10) {
			inbox := n.Publish(subject, "", string(chunk))
			pass(2 * time.Second)
			n.WantAck(inbox, "")
		}
		n.Term.Release()
		n.wantRestored(n.Publish(subject, "", ""), 2000)
	})
}

// beginBackup returns the deliver subject.
func (n *node) beginBackup(req m) string {
	n.T.Helper()
	inbox := n.NewInbox()
	req["deliver_subject"] = inbox
	must[jsapi.SnapshotResponse](n, "STREAM.SNAPSHOT.S", req)
	return inbox
}

// receiveBackup acknowledges the chunks, and returns the archive and the status that ends it.
func (n *node) receiveBackup(inbox string) (data []byte, status string) {
	for i := 0; ; i++ {
		chunk := n.Hub.Leaf.To(inbox)[i]
		if chunk.Body == "" {
			return data, chunk.Header
		}
		data = append(data, chunk.Body...)
		if chunk.Reply != "" {
			n.Ack(chunk.Reply, "")
		}
	}
}

func TestBackupIsOfOneInstantAndFollowsItsWindow(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.wantRestored(n.restore(nil, wholeArchive(upToSeq(600)...)), 600)
		small := func() m { return m{"chunk_size": 32 << 10, "window_size": 64 << 10} }
		wantEnd := func(inbox, status string) {
			t.Helper()
			if got := n.Hub.Leaf.To(inbox); len(got) != 3 || !strings.Contains(got[2].Header, status) {
				t.Fatalf("%d messages, want two chunks and status %q", len(got), status)
			}
			n.wantNoCopySubscription()
		}
		inbox := n.beginBackup(small())
		n.Ack(n.Hub.Leaf.To(inbox)[1].Reply, "") // the first chunk was lost
		pass(11 * time.Second)
		wantEnd(inbox, "408 No Flow Response")

		for range 8 {
			inbox = n.beginBackup(small())
		}
		n.WantError(n.Send("$JS.API.STREAM.SNAPSHOT.S", "", `{"deliver_subject":"x"}`), jsapi.CodeStreamTooManyRequests, "8 stream backups")
		n.FailOver()
		wantEnd(inbox, "500 the stream's leader changed")

		inbox = n.beginBackup(small())
		n.Publish("s.a", "", "later")
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		data, status := n.receiveBackup(inbox)
		if status != "NATS/1.0 204\r\n\r\n" {
			t.Fatalf("status %q", status)
		}
		n.wantRestored(n.restore(nil, data), 600)
	})
}

func TestBackupKeepsDelaysAndTheHistoryOfAConsumer(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": 90 * time.Minute})
		for _, subject := range []string{"s.a", "s.b", "s.b", "s.c"} {
			n.Publish(subject, "", "x")
		}
		n.CreateConsumer("DELAYED", nil)
		n.CreateConsumer("LAST", m{"deliver_policy": "last_per_subject", "filter_subject": "s.>"})
		n.CreateConsumer("AHEAD", m{"deliver_policy": "by_start_sequence", "opt_start_seq": 6})
		held := n.Deliveries(n.Pull("DELAYED", "4"))
		n.Ack(held[0].Reply, fmt.Sprintf(`-NAK {"delay":%d}`, time.Hour))
		n.Ack(held[1].Reply, "")
		n.Ack(held[2].Reply, "")
		data, _ := n.receiveBackup(n.beginBackup(m{}))
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		pass(time.Second)
		n.wantRestored(n.restore(m{"max_age": 90 * time.Minute}, data), 4)
		n.Ack(held[3].Reply, "") // a worker outlives the stream
		want := func(name string, seqs ...uint64) {
			t.Helper()
			if got := n.Seqs(n.Deliveries(n.Pull(name, `{"batch":9,"no_wait":true}`))); !slices.Equal(got, seqs) {
				t.Fatalf("%s delivered %v, want %v", name, got, seqs)
			}
		}
		want("LAST", 1, 3, 4)
		pass(59 * time.Minute)
		want("DELAYED")
		pass(time.Minute)
		want("DELAYED", 1)
		n.Publish("s.a", "", "5")
		n.Publish("s.a", "", "6")
		want("AHEAD", 6)
		pass(31 * time.Minute)
		if got := n.StreamState().Msgs; got != 2 {
			t.Fatalf("%d messages are left, want the two that are younger than max_age", got)
		}
	})
}

func TestHolderOfARedeliveryKeepsItAcrossARestore(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Publish("s.a", "", "x")
		n.CreateConsumer("C", m{"ack_wait": time.Minute})
		n.Ack(n.Deliveries(n.Pull("C", "1"))[0].Reply, "-NAK")
		held := n.Deliveries(n.Pull("C", "1"))[0].Reply
		data, _ := n.receiveBackup(n.beginBackup(m{}))
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		pass(time.Second)
		n.wantRestored(n.restore(nil, data), 1)
		want := func(count int, when string) {
			t.Helper()
			if got := n.Deliveries(n.Pull("C", `{"batch":9,"no_wait":true}`)); len(got) != count {
				t.Fatalf("%d deliveries %s, want %d", len(got), when, count)
			}
		}
		pass(40 * time.Second)
		n.Ack(held, "+WPI")
		pass(40 * time.Second)
		want(0, "during the extended ack wait")
		n.Ack(held, "-NAK")
		want(1, "after the nak")
	})
}

func TestRestoredMessagesAreRemovedOnlyByTheNewSettings(t *testing.T) {
	t.Parallel()
	var entries []archiveEntry
	for i, hdr := range []string{"", header(jsapi.HdrTTL, "1s"), header(jsapi.HdrRollup, "sub"), header(jsapi.HdrRollup, "all")} {
		entries = append(entries, archiveEntry{
			archive.Header{Name: "s.a", Sequence: uint64(i + 1), HeaderSize: int64(len(hdr)), PayloadSize: 1}, fmt.Sprint(hdr, i+1),
		})
	}
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		for i := range entries {
			entries[i].Timestamp = time.Now().UnixNano()
		}
		data := encodeArchive(slices.Concat([]archiveEntry{stateEntry(4, 0)}, entries, []archiveEntry{{}})...)
		for setting, want := range map[string]string{
			"allow_rollup_hdrs": "1 2 3 4", "allow_msg_schedules": "1 2 3 4", "allow_msg_ttl": "1 3 4",
		} {
			n.Reply(n.restore(m{setting: true}, data))
			pass(2 * time.Second)
			n.wantPayloads(want)
			must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
			pass(time.Second)
		}
	})
}

func TestStreamCopyRejectsJobStreams(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		for _, settings := range []m{
			{"retention": "workqueue", "metadata": m{jsapi.MetaJobs: "true"}},
			{"metadata": m{jsapi.MetaDeadLetterFor: "Q"}},
			{"metadata": m{jsapi.MetaHistoryFor: "Q"}, "max_age": time.Hour},
		} {
			body, _ := json.Marshal(restoreRequest(settings))
			n.WantError(n.Send("$JS.API.STREAM.RESTORE.S", "", string(body)), jsapi.CodeBadRequest, `"holdfast backup"`)
			n.CreateStream(settings)
			n.WantError(n.Send("$JS.API.STREAM.SNAPSHOT.S", "", `{"deliver_subject":"x"}`), jsapi.CodeBadRequest, `"holdfast backup"`)
			must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		}
	})
}
