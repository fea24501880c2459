package scenarios_test

import (
	"encoding/json"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// placedCluster is a cluster whose layout a test changes. Only group 1 has a leader.
type placedCluster struct {
	layout  atomic.Pointer[Layout]
	resigns atomic.Int32
	cfg     Config
}

func (c *placedCluster) place(open []uint32, groups ...uint32) {
	c.layout.Store(&Layout{Groups: groups, Open: open, Placed: true})
}

func inPlacedCluster(t *testing.T, groups []uint32, f func(*testing.T, *placedCluster, *node)) {
	t.Helper()
	c := new(placedCluster)
	c.place([]uint32{1}, groups...)
	c.cfg = Config{
		Layout: c.layout.Load, Resign: func(uint32) { c.resigns.Add(1) },
		Voters: func(uint32) int { return 3 },
	}
	inWorld(t, c.cfg, func(t *testing.T, n *node) { f(t, c, n) })
}

// moveStream changes the group in the directory row of stream S.
func (n *node) moveStream(to uint32) {
	n.T.Helper()
	dir := directory.New(n.Meta)
	err := dir.Change(n.T.Context(), dir.Rows("", func(r *record.StreamRow) bool { return r.Name == "S" })[0],
		func(r *record.StreamRow) (*record.StreamRow, error) {
			next := *r
			next.Group = to
			return &next, nil
		})
	if err != nil {
		n.T.Fatal(err)
	}
	synctest.Wait()
}

func TestWildcardsEndWithASecondGroup(t *testing.T) {
	t.Parallel()
	inPlacedCluster(t, []uint32{1}, func(t *testing.T, c *placedCluster, n *node) {
		const ack, get = "$JS.ACK.OTHER.C.1.1.1.0.0", "$JS.API.DIRECT.GET.OTHER.a.b"
		wildcards := func() bool { return n.Hub.Client.Inject(Msg{Subject: ack}) > 0 }
		n.CreateStream(m{"allow_direct": true})
		pass(time.Second)
		if !wildcards() || c.resigns.Load() != 0 {
			t.Fatal("the only group does not keep its wildcards")
		}

		c.place([]uint32{1}, 1, 7)
		n.WantNoReply(n.Send(ack, "", "+ACK"), "the stream may be in the other group")
		if pass(time.Second); c.resigns.Load() != 0 {
			t.Fatal("transferred before the successor is sure to know the second group")
		}
		if pass(time.Second); c.resigns.Load() != 1 {
			t.Fatalf("%d transfers, want 1", c.resigns.Load())
		}
		n.EndTerm()
		n.Lead()
		pass(2 * attractAfter)
		if wildcards() || c.resigns.Load() != 1 {
			t.Errorf("the next term has wildcards, or made a transfer: %d", c.resigns.Load())
		}
		if !n.attracts() || n.Hub.Client.Inject(Msg{Subject: get}) != 1 {
			t.Errorf("want the gets of stream S alone: %q", n.Hub.Client.Subjects())
		}
		n.wantDirect(n.Send(get, "", ""), "503")

		c.place([]uint32{1}, 1)
		n.EndTerm()
		n.Lead()
		if !wildcards() {
			t.Error("the wildcards do not return with one group")
		}
	})
}

func TestStreamsAreCreatedOnlyInOpenGroups(t *testing.T) {
	t.Parallel()
	inPlacedCluster(t, []uint32{1, 2}, func(t *testing.T, c *placedCluster, n *node) {
		n.CreateStream(nil)
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.T", m{"name": "T"}) // group 2 is emptier, and has no engine

		// The group closes while the create is being written.
		gate := make(chan struct{})
		c.layout.Store(&Layout{
			Groups: []uint32{1, 2}, Open: []uint32{1}, Placed: true,
			OpenWhile: map[uint32]record.MetaCond{1: {Key: "placement/1", Version: 99}},
		})
		n.Meta.Block(gate)
		inbox := n.Send("$JS.API.STREAM.CREATE.U", "", `{"name":"U"}`)
		c.place(nil, 1, 2)
		close(gate)
		pass(time.Second)
		n.WantError(inbox, jsapi.CodeClusterNotAvail, "")
		if names := must[jsapi.StreamNamesResponse](n, "STREAM.NAMES", nil).Streams; !slices.Equal(names, []string{"S", "T"}) {
			t.Errorf("streams %q", names)
		}
	})
}

func TestAGroupWithoutALeaderDoesNotBlockLists(t *testing.T) {
	t.Parallel()
	inPlacedCluster(t, []uint32{1, 2}, func(t *testing.T, _ *placedCluster, n *node) {
		n.CreateStream(nil)
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.T", m{"name": "T"})
		n.moveStream(2)
		list, info := n.Send("$JS.API.STREAM.LIST", "", ""), n.Send("$JS.API.INFO", "", "")
		mirror := n.Send("$JS.API.STREAM.CREATE.M", "", `{"name":"M","mirror":{"name":"S"}}`)
		pass(3 * time.Second)
		got := decodeReply[jsapi.StreamListResponse](n, list)
		if len(got.Streams) != 1 || got.Streams[0].Config.Name != "T" || !slices.Equal(got.Missing, []string{"S"}) {
			t.Errorf("list: %s", n.Reply(list).Body)
		}
		if got := decodeReply[jsapi.AccountInfoResponse](n, info); got.AccountInfo == nil || got.Streams != 2 {
			t.Errorf("account info: %s", n.Reply(info).Body)
		}
		n.WantError(mirror, jsapi.CodeClusterNotAvail, "no leader")
	})
}

func TestReadsFollowAStreamThatMoves(t *testing.T) {
	t.Parallel()
	inPlacedCluster(t, []uint32{1, 2}, func(_ *testing.T, c *placedCluster, n *node) {
		n.CreateStream(m{"allow_direct": true})
		n.Publish("s.a", "", "x")
		n.moveStream(2)
		n.Meta.Set(func() { n.Meta.Leaders[2] = "n3" })
		other := n.addNode("n2", c.cfg)
		pass(5 * time.Second)

		get, info := other.Send(directS+".s.a", "", ""), n.Send("$JS.API.STREAM.INFO.S", "", "")
		purge := n.Send("$JS.API.STREAM.PURGE.S", "", "")
		n.moveStream(1)
		pass(5 * time.Second)
		n.wantDirect(get, "1")
		if got := decodeReply[jsapi.StreamInfoResponse](n, info); got.StreamInfo == nil || got.State.Msgs != 1 {
			n.T.Errorf("info: %s", n.Reply(info).Body)
		}
		n.WantNoReply(purge, "the source may have executed it")
	})
}

func decodeReply[T any](n *node, inbox string) (out T) {
	n.T.Helper()
	if err := json.Unmarshal([]byte(n.Reply(inbox).Body), &out); err != nil {
		n.T.Fatal(err)
	}
	return out
}
