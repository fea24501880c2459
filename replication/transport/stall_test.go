package transport

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/transport/memnet"
)

// stalledFollower has a lead b in term 1, and blocks b's Raft in an append until the returned function is called.
func stalledFollower(t *testing.T) (a, b, c *puppet, resume func()) {
	t.Helper()
	fab := memnet.New()
	a, b, c = newPuppet(t, fab, "a", nil), newPuppet(t, fab, "b", nil), newPuppet(t, fab, "c", nil)
	wait1(2 * time.Second)
	a.g.SetVoters([]raft.ServerAddress{a.addr, b.addr, c.addr})
	if _, err := a.beat(b, 1); err != nil {
		t.Fatal(err)
	}
	disk := make(chan struct{})
	b.plays(func(cmd any) (any, error) {
		<-disk
		return accept(cmd)
	})
	done := make(chan error)
	go func() { done <- second(a.send(b.addr, a.at(1, 1))) }()
	synctest.Wait()
	return a, b, c, func() {
		close(disk)
		if err := <-done; err != nil {
			t.Errorf("the slow append: %v", err)
		}
	}
}

func TestStalledFollowerRenewsTheLeaseUpToTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _, resume := stalledFollower(t)
		defer resume()
		for range 11 {
			wait1(500 * time.Millisecond)
			if resp, err := a.beat(b, 1); err != nil || !resp.Success || !a.g.LeaseValid(1) {
				t.Fatalf("heartbeat: %+v, %v; valid lease: %v", resp, err, a.g.LeaseValid(1))
			}
		}
		wait1(1)
		if _, err := a.beat(b, 1); !errors.Is(err, ErrTimeout) || a.g.LeaseValid(1) {
			t.Errorf("past the limit: %v, want ErrTimeout; valid lease: %v", err, a.g.LeaseValid(1))
		}
	})
}

// The played Raft grants every vote, as the real one would after a failed write.
func TestHeartbeatWithoutRaftBlocksVotesForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c, resume := stalledFollower(t)
		wait1(3 * time.Second)
		if _, err := a.beat(b, 1); err != nil {
			t.Fatal(err)
		}
		resume()
		ballots := map[string]func() (bool, error){
			"a vote":           func() (bool, error) { return c.vote(b, 2) },
			"a pre-vote":       func() (bool, error) { return c.preVote(b, 2) },
			"its own vote":     func() (bool, error) { return b.vote(c, 2) },
			"its own pre-vote": func() (bool, error) { return b.preVote(c, 2) },
		}
		wait1(DefaultHeartbeatTimeout - 1)
		for name, ballot := range ballots {
			if granted, err := ballot(); granted || !errors.Is(err, ErrEmbargo) {
				t.Errorf("%s during the promise: granted %v, %v", name, granted, err)
			}
		}
		if granted, err := a.vote(b, 2); !granted {
			t.Errorf("a vote for the same leader: %v", err)
		}
		for _, pair := range [][2]*puppet{{b, c}, {c, b}} {
			from, to := pair[0], pair[1]
			var resp raft.RequestVoteResponse
			req := &raft.RequestVoteRequest{RPCHeader: from.header(), Term: 2, LeadershipTransfer: true}
			if err := from.g.RequestVote(raft.ServerID(to.addr), to.addr, req, &resp); !resp.Granted {
				t.Errorf("a vote in a transfer to %s: %v", from.id, err)
			}
		}
		wait1(1)
		for name, ballot := range ballots {
			if granted, err := ballot(); !granted {
				t.Errorf("%s after the promise: %v", name, err)
			}
		}
	})
}

func TestHeartbeatDoesNotOvertakeATransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _, resume := stalledFollower(t)
		defer resume()
		if err := a.timeoutNow(b); !errors.Is(err, ErrTimeout) {
			t.Fatalf("TimeoutNow: %v, want ErrTimeout", err)
		}
		if _, err := a.beat(b, 1); !errors.Is(err, ErrTimeout) || !a.g.Lease().Void {
			t.Errorf("heartbeat: %v, want ErrTimeout; lease %+v, want it void", err, a.g.Lease())
		}
	})
}

func TestStalledFollowerDoesNotAcknowledgeAnotherTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _, resume := stalledFollower(t)
		defer resume()
		if _, err := a.beat(b, 2); !errors.Is(err, ErrTimeout) {
			t.Errorf("heartbeat: %v, want ErrTimeout", err)
		}
	})
}
