package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// quotaReply holds the fields of API replies and PubAcks that quotas decide.
type quotaReply struct {
	Type   string       `json:"type"`
	Error  *jsapi.Error `json:"error"`
	Config struct {
		Duplicates    int64 `json:"duplicate_window"`
		MaxAckPending int   `json:"max_ack_pending"`
		MaxBatch      int   `json:"max_batch"`
	} `json:"config"`
	Store          uint64              `json:"storage"`
	ReservedStore  uint64              `json:"reserved_storage"`
	ReservedMemory uint64              `json:"reserved_memory"`
	Streams        int                 `json:"streams"`
	Consumers      int                 `json:"consumers"`
	Limits         jsapi.AccountLimits `json:"limits"`
	API            struct {
		Total  uint64 `json:"total"`
		Errors uint64 `json:"errors"`
	} `json:"api"`
}

func (r *quotaReply) code() jsapi.ErrCode {
	if r.Error == nil {
		return 0
	}
	return r.Error.ErrCode
}

type quotaCall struct{ subject, body string }

func (c quotaCall) send(ctx context.Context, nc *nats.Conn) (*quotaReply, error) {
	reply := new(quotaReply)
	m, err := nc.RequestWithContext(ctx, c.subject, []byte(c.body))
	if err == nil {
		err = json.Unmarshal(m.Data, reply)
	}
	return reply, err
}

func (c quotaCall) must(t *testing.T, nc *nats.Conn) *quotaReply {
	t.Helper()
	reply, err := c.send(bounded(t), nc)
	if err != nil {
		t.Fatalf("%s: %v", c.subject, err)
	}
	return reply
}

// await repeats a call until its reply is as wanted.
func (c quotaCall) await(t *testing.T, nc *nats.Conn, wanted func(*quotaReply) bool) {
	t.Helper()
	poll.For(t, c.subject, func(ctx context.Context) error {
		reply, err := c.send(ctx, nc)
		if err == nil && !wanted(reply) {
			err = fmt.Errorf("last reply %+v, %s", reply, fmt.Sprint(reply.Error))
		}
		return err
	})
}

func hasCode(codes ...jsapi.ErrCode) func(*quotaReply) bool {
	return func(r *quotaReply) bool { return slices.Contains(codes, r.code()) }
}

func apiCall(subject string) quotaCall { return quotaCall{subject: "$JS.API." + subject} }

// streamCall creates or updates a stream whose subject is its name. settings start with a comma.
func streamCall(verb, name, settings string) quotaCall {
	return quotaCall{"$JS.API.STREAM." + verb + "." + name, fmt.Sprintf(`{"name":%q%s}`, name, settings)}
}

func consumerCall(stream, name, settings string) quotaCall {
	return quotaCall{
		"$JS.API.CONSUMER.CREATE." + stream + "." + name,
		fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,"ack_policy":"explicit"%s}}`, stream, name, settings),
	}
}

// sized is a publish that counts that many bytes in a file stream.
func sized(subject string, bytes int) quotaCall {
	return quotaCall{subject, strings.Repeat("x", bytes-30-len(subject))}
}

func login(t *testing.T, url, user string) *nats.Conn {
	t.Helper()
	return testcluster.Connect(t, url, nats.UserInfo(user, "pw")).Conn()
}

func writeQuotas(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func startWithQuotas(t *testing.T, nodes, groups int, file string) *testcluster.Cluster {
	t.Helper()
	return testcluster.Start(t, nodes, testcluster.Options{Configure: func(cfg *node.Config) { cfg.NATSConfig, cfg.Groups = file, groups }})
}

func startJetStreamFrom(t *testing.T, file string) string {
	t.Helper()
	opts, err := server.ProcessConfigFile(file)
	if err != nil {
		t.Fatal(err)
	}
	opts.Host, opts.Port, opts.StoreDir, opts.NoSigs, opts.NoLog = "127.0.0.1", server.RANDOM_PORT, t.TempDir(), true, true
	s, err := server.NewServer(opts)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(soon) {
		t.Fatal("nats-server did not start")
	}
	return s.ClientURL()
}

const comparedQuotas = `
jetstream {
  max_file_store: 10000, max_memory_store: 5000
  limits { max_ack_pending: 500, max_request_batch: 25, duplicate_window: "1m", default_max_consumers: 2 }
}
accounts {
  A { users: [{user: a, password: pw}]
      jetstream { max_streams: 3, max_consumers: 1, max_file: 1000, max_mem: 500, max_ack_pending: 50 } }
  B { users: [{user: b, password: pw}], jetstream: enabled }
  C { users: [{user: c, password: pw}]
      jetstream { max_bytes_required: true, disk_max_stream_bytes: 100, mem_max_stream_bytes: 50, max_file: 300 } }
  D { users: [{user: d, password: pw}], jetstream { max_mem: 0 } }
  N { users: [{user: n, password: pw}] }
}`

type quotaStep struct {
	user string
	call quotaCall
	want jsapi.ErrCode
}

func accountQuotaSteps() []quotaStep {
	const memory = `,"storage":"memory"`
	return []quotaStep{
		{"a", streamCall("CREATE", "S", `,"max_bytes":1001`), 10047},
		{"a", streamCall("CREATE", "S", `,"max_consumers":2`), 10026},
		{"a", streamCall("CREATE", "S", `,"max_bytes":600`), 0},
		{"a", streamCall("CREATE", "T", `,"max_bytes":401`), 10047},
		{"a", streamCall("CREATE", "T", ""), 0},
		{"a", streamCall("CREATE", "M", memory+`,"max_bytes":501`), 10028},
		{"a", streamCall("CREATE", "M", memory+`,"max_bytes":500`), 0},
		{"a", streamCall("CREATE", "U", ""), 10027},
		{"a", streamCall("CREATE", "T", ""), 0},
		{"a", streamCall("UPDATE", "T", `,"max_bytes":401`), 10047},
		{"a", streamCall("UPDATE", "T", `,"max_consumers":2`), 10026},
		{"a", streamCall("UPDATE", "S", `,"max_bytes":500`), 0},
		{"a", streamCall("UPDATE", "T", `,"max_bytes":500`), 0},
		{"a", consumerCall("S", "c", `,"max_ack_pending":51`), 10121},
		{"a", consumerCall("S", "c", ""), 0},
		{"a", consumerCall("S", "c", `,"max_ack_pending":10`), 0},
		{"a", consumerCall("S", "d", ""), 10026},
		{"a", consumerCall("T", "d", ""), 0},
		{"a", sized("S", 500), 0},
		{"a", sized("T", 400), 0},
		{"a", sized("T", 101), 10002},
		{"a", sized("T", 100), 0},
		{"a", sized("S", 31), 10002},
		{"a", sized("M", 400), 0},
		{"a", sized("M", 400), 10002},
		{"a", apiCall("INFO"), 0},
		{"a", apiCall("STREAM.PURGE.S"), 0},
		{"a", sized("T", 500), 0},
		{"a", apiCall("STREAM.DELETE.M"), 0},
		{"a", streamCall("CREATE", "U", ""), 10047},
		{"a", apiCall("STREAM.DELETE.S"), 0},
		{"a", streamCall("CREATE", "U", ""), 0},
		{"a", apiCall("INFO"), 0},
		{"c", streamCall("CREATE", "S", ""), 10113},
		{"c", streamCall("CREATE", "S", `,"storage":"file","max_bytes":301`), 10047},
		{"c", streamCall("CREATE", "S", `,"max_bytes":101`), 10122},
		{"c", streamCall("CREATE", "S", memory+`,"max_bytes":51`), 10122},
		{"c", streamCall("CREATE", "S", `,"max_bytes":100`), 0},
		{"c", streamCall("UPDATE", "S", ""), 10113},
		{"c", streamCall("UPDATE", "S", `,"max_bytes":101`), 10122},
		{"c", apiCall("INFO"), 0},
		{"d", streamCall("CREATE", "S", memory), 10028},
	}
}

// serverQuotaSteps follow accountQuotaSteps, which leave 500 bytes in use and 600 reserved.
func serverQuotaSteps() []quotaStep {
	return []quotaStep{
		{"b", streamCall("CREATE", "S", `,"max_bytes":9401`), 10047},
		{"b", streamCall("CREATE", "S", `,"storage":"memory","max_bytes":5001`), 10028},
		{"b", streamCall("CREATE", "S", `,"duplicate_window":61000000000`), 10052},
		{"b", streamCall("CREATE", "S", ""), 0},
		{"b", streamCall("UPDATE", "S", `,"max_bytes":9401`), 10047},
		{"b", consumerCall("S", "c", `,"max_ack_pending":501`), 10121},
		{"b", consumerCall("S", "c", `,"max_batch":26`), 10125},
		{"b", consumerCall("S", "c", ""), 0},
		{"b", consumerCall("S", "d", ""), 0},
		{"b", consumerCall("S", "e", ""), 10026},
		{"b", sized("S", 9500), 0},
		{"b", sized("S", 100), 0},
		{"b", sized("S", 100), 10023},
		{"c", sized("S", 50), 10023},
		{"b", apiCall("INFO"), 0},
		{"b", apiCall("STREAM.PURGE.S"), 0},
		{"b", sized("S", 100), 0},
		{"n", apiCall("INFO"), 10039},
		{"n", streamCall("CREATE", "S", ""), 10039},
		{"n", streamCall("UPDATE", "S", ""), 10039},
		{"n", consumerCall("S", "c", ""), 10039},
		{"n", apiCall("STREAM.INFO.S"), 10039},
		{"n", apiCall("STREAM.NAMES"), 10039},
		{"n", apiCall("STREAM.PURGE.S"), 10039},
		{"n", apiCall("STREAM.DELETE.S"), 10039},
		{"n", apiCall("CONSUMER.INFO.S.c"), 10039},
	}
}

func TestQuotasAndAccountInfoMatchJetStream(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	writeQuotas(t, file, comparedQuotas)
	ours, theirs := startWithQuotas(t, 1, 2, file).Nodes[0].URL(), startJetStreamFrom(t, file)
	conns := make(map[string][2]*nats.Conn)
	for _, user := range []string{"a", "b", "c", "d", "n"} {
		conns[user] = [2]*nats.Conn{login(t, ours, user), login(t, theirs, user)}
	}
	for i, step := range slices.Concat(accountQuotaSteps(), serverQuotaSteps()) {
		got, want := step.call.must(t, conns[step.user][0]), step.call.must(t, conns[step.user][1])
		if got.code() != step.want || !reflect.DeepEqual(got, want) {
			t.Errorf("step %d, %s of user %s, should give error %d:\nHoldfast  %+v\nJetStream %+v",
				i, step.call.subject, step.user, step.want, got, want)
		}
	}
}

func clusterQuotas(streams, bytes int) string {
	return fmt.Sprintf(`
jetstream { max_memory_store: 1000 }
accounts {
  A { users: [{user: a, password: pw}], jetstream { max_streams: %d, max_file: %d } }
  B { users: [{user: b, password: pw}], jetstream: enabled }
}`, streams, bytes)
}

// admitted sends the calls at once, spread over the connections, and returns how many succeeded. The others must
// fail with the given code.
func admitted(t *testing.T, conns []*nats.Conn, calls []quotaCall, code jsapi.ErrCode) int {
	t.Helper()
	codes := make([]jsapi.ErrCode, len(calls))
	var wg sync.WaitGroup
	for i, call := range calls {
		wg.Go(func() {
			testcluster.Retry(t, func(ctx context.Context) error {
				reply, err := call.send(ctx, conns[i%len(conns)])
				codes[i] = reply.code()
				if codes[i] == jsapi.CodeClusterNotAvail {
					return errors.New(reply.Error.Description)
				}
				return err
			})
		})
	}
	wg.Wait()
	codes = slices.DeleteFunc(codes, func(c jsapi.ErrCode) bool { return c == code })
	if slices.ContainsFunc(codes, func(c jsapi.ErrCode) bool { return c != 0 }) {
		t.Errorf("errors other than %d: %v", code, codes)
	}
	return len(codes)
}

// placeLeader moves the group of a stream to a node.
func placeLeader(t *testing.T, nc *nats.Conn, stream, id string) {
	t.Helper()
	move := quotaCall{"$JS.API.STREAM.LEADER.STEPDOWN." + stream, fmt.Sprintf(`{"placement":{"preferred":%q}}`, id)}
	testcluster.Retry(t, func(ctx context.Context) error {
		var info jsapi.StreamInfoResponse
		m, err := nc.RequestWithContext(ctx, "$JS.API.STREAM.INFO."+stream, nil)
		if err != nil {
			return err
		}
		if json.Unmarshal(m.Data, &info) == nil && info.Error == nil && info.Cluster.Leader == id {
			return nil
		}
		_, err = move.send(ctx, nc)
		return errors.Join(err, errors.New("another node led the stream"))
	})
}

func TestQuotasHoldAcrossGroupsAndNodes(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	writeQuotas(t, file, clusterQuotas(5, 3000))
	c := startWithQuotas(t, 3, 2, file)
	var conns []*nats.Conn
	for _, n := range c.Nodes {
		conns = append(conns, login(t, n.URL(), "a"))
	}
	a, b := conns[0], login(t, c.Nodes[1].URL(), "b")
	const replicated = `,"num_replicas":3`
	for i, name := range []string{"S", "T"} { // in different groups
		streamCall("CREATE", name, replicated).await(t, a, hasCode(0))
		placeLeader(t, a, name, c.Nodes[i].ID())
	}
	var creates, reservations []quotaCall
	for i := range 12 {
		creates = append(creates, streamCall("CREATE", fmt.Sprint("X", i), ""))
		reservations = append(reservations, streamCall("CREATE", fmt.Sprint("M", i), `,"storage":"memory","max_bytes":300`))
	}
	if got := admitted(t, conns, creates, jsapi.CodeMaximumStreamsLimit); got != 3 {
		t.Errorf("%d concurrent creates passed max_streams, want 3", got)
	}
	if got := admitted(t, []*nats.Conn{b}, reservations, jsapi.CodeMemoryResourcesExceeded); got != 3 {
		t.Errorf("%d concurrent creates passed max_memory_store, want 3", got)
	}
	const grown = replicated + `,"max_bytes":1000`
	updates := []quotaCall{streamCall("UPDATE", "S", grown), streamCall("UPDATE", "T", grown)}
	if got := admitted(t, conns, updates, jsapi.CodeStorageResourcesExceeded); got != 1 {
		t.Errorf("%d concurrent updates passed max_file, want 1", got)
	}

	// Only the first probe is stored. If the quota admits a later one, the stream's max_msgs rejects it.
	streamCall("UPDATE", "T", replicated+`,"discard":"new","max_bytes":-1,"max_msgs":1`).await(t, a, hasCode(0))
	probe := sized("T", 100)
	probe.await(t, a, hasCode(jsapi.CodeStreamStoreFailed))
	sized("S", 900).await(t, a, hasCode(0, jsapi.CodeAccountResourcesExceeded)) // the latter if the PubAck was lost
	probe.await(t, a, hasCode(jsapi.CodeAccountResourcesExceeded))
	apiCall("INFO").await(t, a, func(r *quotaReply) bool { return r.Store == 3000 && r.Streams == 5 })

	placeLeader(t, a, "T", "n3")
	probe.await(t, a, hasCode(jsapi.CodeAccountResourcesExceeded))
	for bytes, code := range []jsapi.ErrCode{jsapi.CodeStreamStoreFailed, jsapi.CodeAccountResourcesExceeded} {
		writeQuotas(t, file, clusterQuotas(5, 3300-bytes))
		for _, n := range c.Nodes {
			if running, err := n.Running(); err != nil || running.Reload() != nil {
				t.Fatalf("%s did not reload", n.ID())
			}
		}
		probe.await(t, a, hasCode(code))
	}
	apiCall("STREAM.PURGE.S").await(t, a, hasCode(0))
	probe.await(t, a, hasCode(jsapi.CodeStreamStoreFailed))

	// The leaders of the two groups reply to these, and at least one of them does not lead the metadata group.
	before := apiCall("INFO").must(t, a).API
	apiCall("CONSUMER.INFO.S.none").must(t, a)
	apiCall("CONSUMER.INFO.T.none").must(t, a)
	apiCall("INFO").await(t, a, func(r *quotaReply) bool { return r.API.Errors >= before.Errors+2 })
}

func TestQuotaHoldsAfterARestart(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	writeQuotas(t, file, clusterQuotas(2, 1000))
	c := startWithQuotas(t, 1, 2, file)
	nc := login(t, c.Nodes[0].URL(), "a")
	for _, call := range []quotaCall{streamCall("CREATE", "S", ""), streamCall("CREATE", "T", ""), sized("S", 900)} {
		if reply := call.must(t, nc); reply.Error != nil {
			t.Fatal(reply.Error)
		}
	}
	nc.Close()
	if err := errors.Join(c.Stop(bounded(t)), c.Start(bounded(t))); err != nil {
		t.Fatal(err)
	}
	nc = login(t, c.Nodes[0].URL(), "a")
	for _, step := range []quotaStep{
		{call: sized("T", 101), want: jsapi.CodeAccountResourcesExceeded},
		{call: sized("T", 100)},
		{call: streamCall("CREATE", "U", ""), want: jsapi.CodeMaximumStreamsLimit},
	} {
		if got := step.call.must(t, nc).code(); got != step.want {
			t.Errorf("%s: error %d, want %d", step.call.subject, got, step.want)
		}
	}
}
