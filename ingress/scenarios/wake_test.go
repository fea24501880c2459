package scenarios_test

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// watching returns the configuration of nodes that watch pulls and collect the workers of the nodes in alive.
func watching(alive *[]*node) Config {
	return Config{
		Voters:     func(uint32) int { return 3 },
		Subscribed: func(string, string) bool { return true },
		CollectWorkers: func(_ context.Context, group uint32, each func([]byte)) {
			const round = 1
			for _, n := range *alive {
				for page, _ := n.Server.Workers(group, round); page != nil; page, _ = n.Server.Workers(group, round) {
					each(page)
				}
			}
		},
	}
}

// pullThrough sends a pull with a given inbox to the hubs of some nodes.
func pullThrough(inbox, body string, nodes ...*node) {
	for _, n := range nodes {
		n.Hub.Client.Inject(Msg{Subject: nextSubject, Reply: inbox, Data: []byte(body)})
	}
	wait()
}

func TestNewLeaderWakesTheWorkersOfEveryNode(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		n1.fill(10)
		var alive []*node
		n2, n3 := n1.addNode("n2", watching(&alive)), n1.addNode("n3", watching(&alive))
		alive = []*node{n2, n3}
		pullThrough("busy", consumePull, n1, n3) // served in full: no request of it waits
		pullThrough("idle", consumePull, n1, n2)
		pullThrough("moved", consumePull, n1, n2, n3)
		pullThrough("refilled", consumePull, n1, n3)
		pullThrough("expired", `{"batch":1,"expires":1000000000}`, n1, n3)
		pass(10 * time.Second)
		n1.Crash()
		pullThrough("in-the-gap", `{"batch":3,"expires":5000000000}`, n3)
		pass(2 * time.Second)
		n2.TakeOver(n1.Node)
		pullThrough("refilled", consumePull, n2, n3)
		pullThrough("busy", `{"batch":5,"expires":30000000000,"idle_heartbeat":15000000000}`, n2, n3)
		rejected := n2.Pull("none", consumePull)
		pass(2 * claimWait)
		n2.wantStatuses(rejected, "503 Nats-Subject: $JS.API.CONSUMER.MSG.NEXT.S.none")
		for range 2 { // and no second time
			for _, inbox := range []string{"busy", "idle", "moved"} {
				n2.wantStatuses(inbox, leadershipChange("10"), "408 Request Timeout")
			}
			n2.wantStatuses("in-the-gap", leadershipChange("3"))
			n2.wantStatuses("refilled")
			n2.wantStatuses("expired")
			pass(10 * time.Second)
		}
	})
}

// A worker's node sees a pull before the leader does, so its report can arrive first.
func TestNewLeaderLeavesAPullThatIsInTransit(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		n1.fill(1)
		home := n1.addNode("n3", watching(nil))
		cfg, reported := watching(&[]*node{home}), make(chan struct{})
		collect := cfg.CollectWorkers
		cfg.CollectWorkers = func(ctx context.Context, group uint32, each func([]byte)) {
			collect(ctx, group, each)
			close(reported)
		}
		n2 := n1.addNode("n2", cfg)
		n1.Crash()
		n2.TakeOver(n1.Node)
		const fetch = `{"batch":1,"expires":5000000000}`
		pullThrough("in-transit", fetch, home)
		pullThrough("lost", fetch, home)
		<-reported
		pass(routeGrace / 2)
		pullThrough("in-transit", fetch, n2)
		pass(time.Second)
		n2.wantStatuses("in-transit")
		if got := len(n2.Deliveries("in-transit")); got != 1 {
			t.Errorf("%d deliveries, want 1", got)
		}
		n2.wantStatuses("lost", leadershipChange("1"))
	})
}

// A restarted node can win the election before its routes are up.
func TestNewLeaderWaitsForTheRouteToAWorker(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		var routed atomic.Bool
		alive := []*node{n1.addNode("n3", watching(nil))}
		cfg := watching(&alive)
		cfg.Subscribed = func(string, string) bool { return routed.Load() }
		n2 := n1.addNode("n2", cfg)
		pullThrough("idle", consumePull, n1, alive[0])
		n1.Crash()
		n2.TakeOver(n1.Node)
		pass(time.Second)
		n2.wantStatuses("idle")
		routed.Store(true)
		pass(wakeEvery)
		n2.wantStatuses("idle", leadershipChange("10"), "408 Request Timeout")
	})
}

// A restarted node accepts clients before it has replayed the directory, which names the group of each stream.
func TestNewLeaderWakesTheWorkersOfANodeWhoseDirectoryLags(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		n2, home := n1.addNode("n2", Config{}), n1.addNode("n3", Config{})
		home.DirectoryLags.Store(true)
		var idle []string
		for i := range 100 {
			idle = append(idle, "idle-"+strconv.Itoa(i))
			pullThrough(idle[i], consumePull, n1, home)
		}
		pullThrough(idle[0], `{"batch":5,"expires":30000000000,"idle_heartbeat":15000000000}`, n1, home)
		pullThrough("expired", `{"batch":1,"expires":1000000000}`, n1, home)
		pullThrough("refilled", consumePull, n1, home)
		n1.Crash()
		n2.TakeOver(n1.Node)
		pullThrough("refilled", consumePull, n2, home)
		pass(10 * time.Second)
		home.DirectoryLags.Store(false)
		for range 2 { // and no second time
			pass(time.Second)
			for _, inbox := range idle {
				n2.wantStatuses(inbox, leadershipChange("10"), "408 Request Timeout")
			}
			n2.wantStatuses("refilled")
			n2.wantStatuses("expired")
		}
	})
}

func TestNodeWhoseDirectoryLagsWakesTheWorkersThatItRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		n2, home := n1.addNode("n2", Config{}), n1.addNode("n3", Config{})
		home.DirectoryLags.Store(true)
		n1.Crash()
		pullThrough("rejected", consumePull, home)
		pullThrough("repeated", consumePull, home)
		n2.TakeOver(n1.Node)
		pullThrough("repeated", consumePull, n2, home)
		pass(10 * time.Second)
		home.DirectoryLags.Store(false)
		pass(2 * time.Second)
		const noResponders = "503 Nats-Subject: " + nextSubject
		home.wantStatuses("rejected", noResponders, leadershipChange("10"), "408 Request Timeout")
		home.wantStatuses("repeated", noResponders)
		n2.wantStatuses("rejected")
		n2.wantStatuses("repeated")
	})
}

func TestNodeWhoseDirectoryLagsWakesItsWorkersWhenARouteReturns(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		var cutOff atomic.Bool
		home := n1.addNode("n2", Config{Subscribed: func(string, string) bool { return !cutOff.Load() }})
		home.DirectoryLags.Store(true)
		pullThrough("idle", consumePull, n1, home)
		pass(time.Second)
		cutOff.Store(true)
		pass(time.Second)
		home.wantStatuses("idle")
		cutOff.Store(false)
		for range 2 { // and no second time
			pass(time.Second)
			home.wantStatuses("idle", leadershipChange("10"), "408 Request Timeout")
			home.DirectoryLags.Store(false)
		}
	})
}

func TestLaggingDirectoryProlongsTheCollectionForALimitedTime(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		home := n1.addNode("n2", Config{})
		home.DirectoryLags.Store(true)
		home.Pull("C", consumePull)
		for _, wantError := range []bool{true, false} {
			pass(20 * time.Second)
			if _, err := home.Server.Workers(1, 1); (err != nil) != wantError {
				t.Errorf("got the error %v, want an error: %t", err, wantError)
			}
		}
	})
}

func TestPullsFromAMissingStreamDoNotProlongTheCollection(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		const roundTrip = 5 * time.Millisecond
		home := n1.addNode("n2", Config{ReadIndex: func(context.Context, uint32) error {
			<-time.After(roundTrip)
			return nil
		}})
		for range 200 {
			home.Pull("C", consumePull)
			pass(roundTrip / 5)
			if page, err := home.Server.Workers(1, 1); page != nil || err != nil {
				t.Fatalf("got the page %q and the error %v, want neither", page, err)
			}
		}
	})
}

func TestCutOffNodeRejectsPullsAndWakesItsWorkersAfterwards(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		var cutOff atomic.Bool
		cfg := watching(nil)
		cfg.Subscribed = func(_, subject string) bool {
			isReachableAck := !cutOff.Load() && jsapi.SubjectMatches("$JS.ACK.S.>", subject)
			return strings.HasPrefix(subject, "_INBOX.") || isReachableAck
		}
		n2 := n1.addNode("n2", cfg)
		const noResponders = "503 Nats-Subject: $JS.API.CONSUMER.MSG.NEXT."
		before, refilled := n2.Pull("C", consumePull), n2.Pull("C", consumePull)
		for _, name := range []string{"none.C", "S", "S.C.x"} {
			n2.wantStatuses(n2.Send("$JS.API.CONSUMER.MSG.NEXT."+name, "", ""), noResponders+name)
		}
		pass(time.Second)
		cutOff.Store(true)
		during := n2.Pull("C", consumePull)
		pass(10 * time.Second)
		n2.wantStatuses(before)
		cutOff.Store(false)
		pullThrough(refilled, consumePull, n2)
		pass(10 * time.Second)
		n2.wantStatuses(before, leadershipChange("10"), "408 Request Timeout")
		n2.wantStatuses(during, noResponders+"S.C", leadershipChange("10"), "408 Request Timeout")
		n2.wantStatuses(refilled)
	})
}

// Acks sent while there is no leader are lost. Their messages must not block a default consumer for the ack wait.
func TestLostAcksDoNotFillTheDefaultWindow(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ window, want int }{
		"default": {jsapi.DefaultMaxAckPending, 10}, "a lower limit is strict": {20, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := watching(new([]*node))
			inWorld(t, cfg, func(t *testing.T, n1 *node) {
				n1.CreateStream(nil)
				n1.CreateConsumer("C", m{"max_ack_pending": tc.window})
				n1.fill(tc.window + 20)
				n1.Pull("C", `{"batch":1000,"expires":1000000}`)
				pass(time.Second)
				n2 := n1.addNode("n2", cfg)
				n1.Crash()
				n2.TakeOver(n1.Node)
				worker := n2.Pull("C", consumePull)
				pass(time.Second)
				if got := len(n2.Deliveries(worker)); got != tc.want {
					t.Fatalf("%d deliveries after the crash, want %d", got, tc.want)
				}
				pass(time.Minute)
				later := n2.Pull("C", `{"batch":2000,"expires":1000000}`)
				pass(time.Second)
				if got := len(n2.Deliveries(later)); got != tc.window+tc.want {
					t.Fatalf("%d deliveries after the ack wait, want the %d unacknowledged only", got, tc.window+tc.want)
				}
			})
		})
	}
}
