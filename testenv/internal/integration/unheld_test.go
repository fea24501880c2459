package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

const sparseQuota = 30_000

// sparseScenario is four nodes with three copies of four groups, so that each node lacks one. Stream Sn is in group n.
type sparseScenario struct {
	*cluster

	ids   []string
	lacks map[string]uint32 // by node
	js    map[string]jetstream.JetStream
}

func startSparseScenario(t *testing.T) *sparseScenario {
	t.Helper()
	file := filepath.Join(t.TempDir(), "nats.conf")
	writeQuotas(t, file, fmt.Sprintf(`
system_account: SYS
accounts {
  A { users: [{user: a, password: pw}], jetstream: enabled }
  B { users: [{user: b, password: pw}], jetstream { max_file: %d } }
  SYS { users: [{user: sys, password: pw}] }
}`, sparseQuota))
	c := &sparseScenario{ids: []string{"n1", "n2", "n3", "n4"}, lacks: map[string]uint32{}, js: map[string]jetstream.JetStream{}}
	c.cluster = newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Copies, cfg.Groups, cfg.NATSConfig, cfg.PlacementTuning = 3, 4, file, "stable=200ms"
	}})
	c.bootstrap(c.ids[:3]...)
	c.start("n4", 3)
	poll.For(t, "each node lacks one group", c.findLacking)
	c.Ready(c.ids...)
	for _, id := range c.ids {
		c.js[id] = testcluster.Connect(t, c.Get(id).URL(), nats.UserInfo("a", "pw"))
	}
	for n := 1; n <= 4; n++ {
		poll.For(t, fmt.Sprint("a stream in group ", n), func() string { return c.createIn(n) })
	}
	for _, id := range c.ids {
		sys := login(t, c.Get(id).URL(), "sys")
		poll.For(t, id+" no longer attracts every get", func() string {
			m, err := sys.Request("$SYS.REQ.SERVER."+sys.ConnectedServerId()+".SUBSZ",
				[]byte(`{"subscriptions":true,"test":"$JS.API.DIRECT.GET.NONE.a.b"}`), attempt)
			if err != nil || !strings.Contains(string(m.Data), "DIRECT.GET.") || strings.Contains(string(m.Data), "DIRECT.GET.*") {
				return fmt.Sprintf("%+v, %v", m, err)
			}
			return ""
		})
	}
	return c
}

// createIn creates stream Sn. It goes to group n, the first empty one, unless that has no leader at the moment.
func (c *sparseScenario) createIn(n int) string {
	name, nc := fmt.Sprint("S", n), c.js["n1"].Conn()
	streamCall("CREATE", name, fmt.Sprintf(`,"num_replicas":3,"allow_direct":true,"subjects":["s%d.>"]`, n)).await(c.t, nc, hasCode(0))
	var report json.RawMessage
	poll.For(c.t, "/jsz", func() error { return c.Admin("n1", http.MethodGet, "/jsz?streams=1&raft=1", &report) })
	if strings.Contains(string(report), fmt.Sprintf(`"stream_raft_group":"%d"`, n)) {
		return ""
	}
	apiCall("STREAM.DELETE."+name).await(c.t, nc, hasCode(0, jsapi.CodeStreamNotFound))
	return string(report)
}

func (c *sparseScenario) findLacking() string {
	for _, id := range c.ids {
		groups, err := c.groups(id)
		if err != nil || len(groups) != 4 {
			return fmt.Sprintf("%s holds %d groups: %v", id, len(groups), err)
		}
		c.lacks[id] = 1 + 2 + 3 + 4
		for _, g := range groups[1:] {
			c.lacks[id] -= g.Group
			if len(g.Members) != 3 || strings.Contains(roll(g.Members), "-") {
				return fmt.Sprintf("group %d has %s", g.Group, roll(g.Members))
			}
		}
	}
	return ""
}

// lacked returns the stream that a node has no copy of, and a subject of it.
func (c *sparseScenario) lacked(id string) (stream, subject string) {
	return fmt.Sprint("S", c.lacks[id]), fmt.Sprintf("s%d.key", c.lacks[id])
}

func (c *sparseScenario) leaderOf(id, stream string) (leader string) {
	poll.For(c.t, "stream info", func() error {
		s, err := c.js[id].Stream(c.t.Context(), stream)
		if err == nil {
			leader = s.CachedInfo().Cluster.Leader
		}
		return err
	})
	return leader
}

func TestANodeServesTheGroupsThatItLacks(t *testing.T) {
	t.Parallel()
	c := startSparseScenario(t)
	for _, id := range c.ids {
		_, subject := c.lacked(id)
		testcluster.Publish(t, c.js[id], subject, id)
	}
	for _, id := range c.ids {
		c.checkReads(id)
		c.checkMonitoring(id)
	}
	c.checkCreates()
	c.checkQuotas()
	c.checkWaking()
}

// checkReads covers the metadata leader too, which replies to lists whichever node is asked.
func (c *sparseScenario) checkReads(id string) {
	js, ctx := c.js[id], c.t.Context()
	stream, subject := c.lacked(id)
	poll.For(c.t, "the list through "+id, func() error {
		list, found := js.ListStreams(ctx), 0
		for info := range list.Info() {
			if g := info.Cluster; info.State.Msgs != 1 || g == nil || g.Leader == "" || len(g.Replicas) != 2 || !g.Replicas[0].Current {
				return fmt.Errorf("%s has %d messages in %+v", info.Config.Name, info.State.Msgs, g)
			}
			found++
		}
		if info, err := js.AccountInfo(ctx); err != nil || found != 4 || info.Streams != 4 || info.Store == 0 || info.Store%12 != 0 {
			return fmt.Errorf("%d streams, %w; account info %+v, %w", found, list.Err(), info, err)
		}
		return nil
	})
	poll.For(c.t, "gets through "+id, func() error {
		for _, get := range [][2]string{{stream + "." + subject, ""}, {stream, `{"seq":1}`}} {
			if m, err := c.js[id].Conn().Request("$JS.API.DIRECT.GET."+get[0], []byte(get[1]), attempt); err != nil || string(m.Data) != id {
				return fmt.Errorf("%s: %+v, %w", get[0], m, err)
			}
		}
		for _, absent := range []string{"NONE", "NONE.a.b"} {
			if _, err := c.js[id].Conn().Request("$JS.API.DIRECT.GET."+absent, nil, attempt); !errors.Is(err, nats.ErrNoResponders) {
				return fmt.Errorf("%s: %w", absent, err)
			}
		}
		return nil
	})
}

func (c *sparseScenario) checkMonitoring(id string) {
	type report struct {
		Streams, Messages int
	}
	poll.For(c.t, "/jsz of "+id, func() error {
		var all report
		if err := c.Admin(id, http.MethodGet, "/jsz", &all); err != nil || all != (report{4, 4}) {
			return fmt.Errorf("%+v, %w", all, err)
		}
		return nil
	})
	sys := login(c.t, c.Get(id).URL(), "sys")
	poll.For(c.t, "the system account's report of "+id, func() error {
		var own struct{ Data report }
		m, err := sys.Request("$SYS.REQ.SERVER."+sys.ConnectedServerId()+".JSZ", nil, attempt)
		if err != nil || json.Unmarshal(m.Data, &own) != nil || own.Data != (report{3, 3}) {
			return fmt.Errorf("%+v, %w", own, err)
		}
		return nil
	})
	stream, _ := c.lacked(id)
	poll.For(c.t, "the metrics of "+stream, func() string {
		_, body := monitoringGet(c.t, c.Get(c.leaderOf(id, stream)), "/metrics")
		if !strings.Contains(body, `holdfast_stream_messages{account="A",stream="`+stream+`"} 1`) {
			return "its leader has none"
		}
		return ""
	})
}

// checkCreates validates mirrors against origins in each group, of which the metadata leader lacks one.
func (c *sparseScenario) checkCreates() {
	t, nc := c.t, c.js["n4"].Conn()
	streamCall("CREATE", "WIDE", `,"num_replicas":4`).await(t, nc, hasCode(jsapi.CodeClusterNoPeers))
	for n := 1; n <= 4; n++ {
		origin, name := fmt.Sprint("S", n%4+1), fmt.Sprint("M", n)
		mirror := `,"mirror":{"name":"` + origin + `"}`
		streamCall("CREATE", name, mirror).await(t, nc, hasCode(0))
		streamCall("CREATE", name, mirror).await(t, nc, hasCode(0))
		poll.For(c.t, "the mirror "+name, func() error {
			s, err := c.js["n4"].Stream(t.Context(), name)
			if err == nil && (!s.CachedInfo().Config.MirrorDirect || s.CachedInfo().State.Msgs != 1) {
				err = fmt.Errorf("%+v", s.CachedInfo())
			}
			return err
		})
		streamCall("UPDATE", origin, `,"sources":[{"name":"`+name+`"}]`).await(t, nc, func(r *quotaReply) bool {
			if r.Error == nil {
				t.Fatalf("%s sources its own mirror", origin)
			}
			return strings.Contains(r.Error.Description, "cycle")
		})
	}
	if stream, _ := c.lacked("n4"); fullSize && len(copyClient{c.js["n4"], t, "$JS.API"}.backup(stream).data) == 0 {
		t.Errorf("the backup of %s is empty", stream)
	}
}

// checkQuotas fills an account through one group, and finds it full in the others.
func (c *sparseScenario) checkQuotas() {
	t, nc := c.t, login(c.t, c.Get("n4").URL(), "b")
	for n := range 4 {
		streamCall("CREATE", fmt.Sprint("B", n), "").await(t, nc, hasCode(0))
	}
	sized("B0", sparseQuota-1000).await(t, nc, hasCode(0, jsapi.CodeAccountResourcesExceeded))
	for n := 1; n < 4; n++ {
		name := fmt.Sprint("B", n)
		poll.For(c.t, "the quota in "+name, func() string {
			apiCall("STREAM.PURGE."+name).await(t, nc, hasCode(0))
			if r, err := sized(name, 2000).send(bounded(t), nc); err != nil || r.code() != jsapi.CodeAccountResourcesExceeded {
				return fmt.Sprintf("%+v, %v", r, err)
			}
			return ""
		})
	}
	apiCall("STREAM.PURGE.B0").await(t, nc, hasCode(0))
	for n := range 4 {
		name := fmt.Sprint("B", n)
		sized(name, 2000).await(t, nc, hasCode(0))
		streamCall("UPDATE", name, `,"max_bytes":7000`).await(t, nc, hasCode(0))
	}
	streamCall("CREATE", "MORE", `,"max_bytes":2001`).await(t, nc, hasCode(jsapi.CodeStorageResourcesExceeded))
	streamCall("CREATE", "REST", `,"max_bytes":2000`).await(t, nc, hasCode(0))
}

// checkWaking runs a worker with default options on a node that lacks its group, through a step-down and a crash.
func (c *sparseScenario) checkWaking() {
	t, js := c.t, c.js["n4"]
	stream, subject := c.lacked("n4")
	w := c.startWorker(stream)
	w.await(t, "n4")
	apiCall("STREAM.LEADER.STEPDOWN."+stream).await(t, c.js["n4"].Conn(), hasCode(0))
	testcluster.Publish(t, js, subject, "step-down")
	w.await(t, "step-down")

	c.Kill(c.leaderOf("n4", stream))
	if m, err := c.js["n4"].Conn().Request("$JS.API.DIRECT.GET."+stream+"."+subject, nil, soon); err != nil || string(m.Data) != "step-down" {
		t.Errorf("a get during the election: %+v, %v", m, err)
	}
	testcluster.Publish(t, js, subject, "crash")
	w.await(t, "crash")
}

// startWorker runs a worker with default options on n4.
func (c *sparseScenario) startWorker(stream string) *stockWorker {
	t, js := c.t, c.js["n4"]
	consumerCall(stream, "W", `,"ack_wait":5000000000`).await(t, c.js["n4"].Conn(), hasCode(0))
	w := &stockWorker{name: "W", got: make(chan string, 100)}
	poll.For(c.t, "the worker", func() error {
		consumer, err := js.Consumer(t.Context(), stream, "W")
		if err != nil {
			return err
		}
		running, err := consumer.Consume(w.handle)
		if err == nil {
			t.Cleanup(running.Stop)
		}
		return err
	})
	return w
}

func TestReadsAndWorkersFollowAMovingStream(t *testing.T) {
	if !fullSize {
		t.Skip("moves a stream through every group; set SOAK=1")
	}
	t.Parallel()
	c := startSparseScenario(t)
	_, err := c.js["n4"].Publish(bounded(t), "s1.key", []byte("first")) // 41 bytes in each of three replicas
	noError(t, err)
	w := c.startWorker("S1")
	w.await(t, "first")
	ctx, cancel := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	for _, id := range c.ids {
		readers.Go(func() {
			for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
				if err := c.readMoving(id); err != nil { //nolint:contextcheck // ctx only ends the loop
					t.Errorf("through %s: %v", id, err)
					return
				}
			}
		})
	}
	stopReaders := func() { cancel(); readers.Wait() }
	defer stopReaders()
	for _, to := range []uint32{2, 3, 4, 1, 2, c.lacks["n4"]} {
		poll.For(t, fmt.Sprint("a move to group ", to), func() string {
			var report struct {
				Accounts []struct {
					Streams []struct {
						Group string `json:"stream_raft_group"`
					} `json:"stream_detail"`
				} `json:"account_details"`
			}
			if c.Admin("n4", http.MethodGet, "/jsz?streams=1&raft=1", &report) == nil && report.Accounts[0].Streams[0].Group == fmt.Sprint(to) {
				return ""
			}
			err := c.Admin("n4", http.MethodPost, fmt.Sprint("/move?account=A&stream=S1&to=", to), new(json.RawMessage))
			return fmt.Sprint("not yet: ", err)
		})
	}
	stopReaders()
	c.Kill(c.leaderOf("n4", "S1"))
	testcluster.Publish(t, c.js["n4"], "s1.key", "crash")
	w.await(t, "crash")
}

// readMoving expects every kind of read to find the one message of S1, once.
func (c *sparseScenario) readMoving(id string) error {
	for subject, want := range map[string]string{
		"DIRECT.GET.S1.s1.key": "first", "STREAM.INFO.S1": `"messages":1,`, "STREAM.LIST": `"messages":1,`, "INFO": `"storage":123,`,
	} {
		m, err := c.js[id].Conn().Request("$JS.API."+subject, nil, attempt)
		if err != nil {
			return fmt.Errorf("%s: %w", subject, err)
		}
		if strings.Count(string(m.Data), want) != 1 {
			return fmt.Errorf("%s: %v %s", subject, m.Header, m.Data)
		}
	}
	var all struct{ Streams, Messages int }
	if err := c.Admin(id, http.MethodGet, "/jsz", &all); err != nil || all.Streams != 4 || all.Messages != 1 {
		return fmt.Errorf("/jsz: %+v, %w", all, err)
	}
	return nil
}
