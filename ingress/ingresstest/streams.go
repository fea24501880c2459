package ingresstest

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

func AtomicHeader(id string, seq int, kv ...string) string {
	return Header(append([]string{jsapi.HdrBatchID, id, jsapi.HdrBatchSeq, strconv.Itoa(seq)}, kv...)...)
}

// Stage sends a message of an atomic batch without a reply subject.
func (n *Node) Stage(id string, seq int, body string, kv ...string) {
	n.Hub.Client.Inject(ports.Msg{Subject: "s.a", Header: []byte(AtomicHeader(id, seq, kv...)), Data: []byte(body)})
	Wait()
}

// CommitBatch sends the last message of an atomic batch, and returns its reply subject.
func (n *Node) CommitBatch(id string, seq int, kv ...string) string {
	return n.Publish("s.a", AtomicHeader(id, seq, append(kv, jsapi.HdrBatchCommit, "1")...), "")
}

// Atomically publishes the batch "b", with one message for each list of headers.
func (n *Node) Atomically(messages ...[]string) string {
	last := len(messages) - 1
	for i, kv := range messages[:last] {
		n.Stage("b", i+1, "", kv...)
	}
	return n.CommitBatch("b", last+1, messages[last]...)
}

func BatchAck(seq, count int) string {
	return fmt.Sprintf(`{"stream":"S","seq":%d,"batch":"b","count":%d}`, seq, count)
}

const RedriveSubject = "$JS.API.STREAM.REDRIVE.S"

func (n *Node) WantMessages(want uint64, when string) {
	n.T.Helper()
	if got := n.StreamState().Msgs; got != want {
		n.T.Fatalf("%d messages %s, want %d", got, when, want)
	}
}

// CreateJobQueue creates S as a job queue with further settings and metadata.
func (n *Node) CreateJobQueue(settings, metadata M) {
	n.T.Helper()
	all := M{jsapi.MetaJobs: "true"}
	maps.Copy(all, metadata)
	cfg := M{"retention": "workqueue", "metadata": all}
	maps.Copy(cfg, settings)
	n.CreateStream(cfg)
}

// PublishJob publishes a job with headers and returns the PubAck.
func (n *Node) PublishJob(subject string, kv ...string) (ack jsapi.PubAck) {
	n.T.Helper()
	body := n.Reply(n.Publish(subject, Header(kv...), "x")).Body
	if err := json.Unmarshal([]byte(body), &ack); err != nil || ack.Seq == 0 {
		n.T.Fatalf("publish answered %s", body)
	}
	return ack
}

// Burst publishes jobs without waiting for each.
func (n *Node) Burst(count int, each func(i int) (subject, header string)) {
	goOn := n.Stall()
	for i := range count {
		subject, h := each(i)
		n.Hub.Client.Inject(ports.Msg{Subject: subject, Header: []byte(h), Data: []byte("x")})
	}
	goOn()
}

// Fetch returns up to batch jobs that are ready for the consumer W.
func (n *Node) Fetch(batch int) []Sent {
	return n.Deliveries(n.Pull("W", fmt.Sprintf(`{"batch":%d,"no_wait":true}`, batch)))
}

// WantJobs fetches all ready jobs and checks their sequences.
func (n *Node) WantJobs(want ...uint64) []Sent {
	n.T.Helper()
	got := n.Fetch(len(want) + 1)
	if !slices.Equal(n.Seqs(got), want) {
		n.T.Fatalf("got the jobs %v, want %v", n.Seqs(got), want)
	}
	return got
}

func (n *Node) WantCounts(want jsapi.JobCounts) {
	n.T.Helper()
	info := n.ConsumerInfo("W")
	got := *info.Holdfast
	got.DeadWaitingFor = ""
	if !reflect.DeepEqual(got, want) || info.NumPending != want.Ready+want.Blocked || info.NumAckPending != int(want.Running) {
		n.T.Fatalf("counts %+v, %d pending, %d ack pending; want %+v", got, info.NumPending, info.NumAckPending, want)
	}
}

// HundredBytes is a payload that counts 100 bytes on the subject s.a.
var HundredBytes = strings.Repeat("x", 100-30-len("s.a"))

func MaxFile(bytes int64) *quota.Limits {
	a := jsapi.Unlimited()
	a.MaxStore = bytes
	return &quota.Limits{MaxStore: -1, MaxMemory: -1, Accounts: map[string]jsapi.AccountLimits{"A": a}}
}

// WantSpaceFor checks that exactly that many more messages of 100 bytes are stored.
func (n *Node) WantSpaceFor(messages int) {
	n.T.Helper()
	for i := range messages {
		if got := n.Reply(n.Publish("s.a", "", HundredBytes)).Body; strings.Contains(got, "error") {
			n.T.Fatalf("message %d of %d: %s", i+1, messages, got)
		}
	}
	n.WantError(n.Publish("s.a", "", HundredBytes), jsapi.CodeAccountResourcesExceeded, "resource limits exceeded")
}

func OldMessage(seq uint64, age time.Duration, kv ...string) *jsapi.StoredMsg {
	msg := &jsapi.StoredMsg{Subject: "s.a", Sequence: seq, Time: time.Now().Add(-age).UTC(), Data: []byte(HundredBytes)}
	if len(kv) > 0 {
		msg.Header = []byte(Header(kv...))
	}
	return msg
}

func ImportBatch(after uint64, messages ...*jsapi.StoredMsg) M {
	return M{"after": after, "messages": messages}
}

// SendImport sends a request of the import from "old", and returns its inbox.
func (n *Node) SendImport(req M) string {
	n.T.Helper()
	if req["source"] == nil {
		req["source"] = "old"
	}
	body, err := json.Marshal(req)
	if err != nil {
		n.T.Fatal(err)
	}
	return n.Send("$JS.API.STREAM.IMPORT.S", "", string(body))
}

func (n *Node) MustImport(requests ...M) {
	n.T.Helper()
	for _, req := range requests {
		if got := n.Reply(n.SendImport(req)).Body; strings.Contains(got, `"error"`) {
			n.T.Fatalf("import: %s", got)
		}
	}
}

// WantStored checks the sequences of stream 1 in the store, without loading the stream.
func (n *Node) WantStored(want ...uint64) {
	n.T.Helper()
	var got []uint64
	err := n.Group.Store.ScanKeys(1, 0, func(seq uint64) bool { got = append(got, seq); return true })
	if err != nil || !slices.Equal(got, want) {
		n.T.Fatalf("stored %v, want %v (%v)", got, want, err)
	}
}

func (n *Node) WantIdle() {
	n.T.Helper()
	entries := n.Group.Applied()
	Advance(time.Hour)
	if more := n.Group.Applied() - entries; more > 1 { // the last due row of max_age
		n.T.Fatalf("%d entries in an hour with nothing to do", more)
	}
}
