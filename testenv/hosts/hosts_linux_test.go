package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// forgetAfter is how long docs/operations/clustering.md says that a cluster remembers a node that is gone.
const forgetAfter = 40 * time.Second

// A scenario is the life of one cluster under load.
type scenario struct {
	*cluster
	load                 *load
	oldSecret, newSecret string
}

func TestClusterOnSeparateHostsLosesAndLeaksNothing(t *testing.T) {
	if os.Getenv("HOSTS") != "1" {
		t.Skip("takes minutes and needs network namespaces; run `make hosts`")
	}
	box := enterSandbox(t)
	if box == nil {
		return
	}
	c := &cluster{network: newNetwork(t, box.dir), bin: filepath.Join(box.dir, "holdfast"), logs: box.logs}
	s := &scenario{cluster: c, oldSecret: c.newSecret(), newSecret: c.newSecret()}
	c.secrets = []string{s.oldSecret}
	traffic := startCapture(t, map[string]string{
		"payload": marker, "subject": subject, "old secret": s.oldSecret, "new secret": s.newSecret,
	})

	var report strings.Builder
	table := tabwriter.NewWriter(&report, 0, 0, 2, ' ', 0)
	defer func() {
		_ = table.Flush()
		t.Logf("longest pause of any one client; in brackets, of the clients that lost their node:\n%s", &report)
	}()
	_, _ = fmt.Fprintln(table, "step\tduration\tpublishers\tworkers")
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"start 3 nodes", s.bootstrap},
		{"grow to 5", s.grow},
		{"shrink to 3", s.shrink},
		{"restart each node", s.restartEach},
		{"replace each node", s.replaceEach},
		{"rotate the secret", s.rotateSecret},
		{"reject the old secret", s.rejectOldSecret},
		{"cut off a follower", func() { s.cutOff(s.except(s.leader())[0]) }},
		{"cut off the leader", func() { s.cutOff(s.leader()) }},
		{"kill the leader", s.killLeader},
		{"forget the old nodes", s.awaitForgotten},
	} {
		begin := time.Now()
		t.Log(begin.Format(time.TimeOnly), step.name)
		step.run()
		s.awaitReady(s.nodes...)
		s.awaitVoters()
		s.load.awaitProgress()
		kept, lost := s.load.takePauses()
		_, _ = fmt.Fprintf(table, "%s\t%.1f s\t%s\t%s\n", step.name, time.Since(begin).Seconds(),
			formatPause(kept.publisher, lost.publisher), formatPause(kept.worker, lost.worker))
	}

	s.load.drain()
	messages, payloadBytes := s.load.check()
	_, _ = fmt.Fprintf(table, "%s\n%s\n", messages, traffic.check(t, payloadBytes))
}

func formatPause(kept, lost time.Duration) string {
	if lost == 0 {
		return fmt.Sprintf("%.2f s", kept.Seconds())
	}
	return fmt.Sprintf("%.2f s (%.2f s)", kept.Seconds(), lost.Seconds())
}

func (s *scenario) bootstrap() {
	s.launch(3)
	s.load = newLoad(s.t, s.logs)
	s.load.attach(s.nodes...)
}

func (s *scenario) grow() { s.load.attach(s.launch(2)...) }

// shrink ends the largest minority at once, the leader among it.
func (s *scenario) shrink() {
	leader := s.leader()
	s.scaleIn(leader, s.except(leader)[0])
}

func (s *scenario) scaleIn(nodes ...*node) {
	s.stop(nodes...)
	s.terminate(nodes...)
}

func (s *scenario) restartEach() {
	for _, n := range s.nodes {
		s.stop(n)
		s.start(n)
		s.awaitReady(n)
	}
}

// replaceEach goes as fast as an autoscaler may: it waits only for readiness and for exits.
func (s *scenario) replaceEach() {
	for _, old := range slices.Clone(s.nodes) {
		s.load.attach(s.launch(1)...)
		s.scaleIn(old)
	}
}

func (s *scenario) rotateSecret() {
	for _, secrets := range [][]string{{s.oldSecret, s.newSecret}, {s.newSecret, s.oldSecret}, {s.newSecret}} {
		s.reloadSecrets(secrets...)
		s.load.awaitProgress()
	}
}

var wrongSecretCount = regexp.MustCompile(`(?m)^holdfast_peer_rejections_total\{.*"wrong_secret".*\} [1-9]`)

// rejectOldSecret starts a node that missed the rotation.
func (s *scenario) rejectOldSecret() {
	stale := &node{host: s.addHost()}
	must(s.t, stale.writeSecrets(s.oldSecret))
	s.start(stale)
	for _, n := range s.nodes {
		poll.Within(s.t, stall, n.name+" to reject the old secret", func() error {
			if !slices.ContainsFunc(strings.Split(n.output(), "\n"), func(line string) bool {
				return strings.Contains(line, "peer rejected") && strings.Contains(line, stale.addr.String())
			}) {
				return fmt.Errorf("its log has no rejection of %s", stale.addr)
			}
			metrics, err := n.get("/metrics")
			if err == nil && !wrongSecretCount.Match(metrics) {
				err = errors.New("its metrics count no wrong_secret")
			}
			return err
		})
	}
	poll.Within(s.t, stall, "the rejected node to name the cause", func() error {
		reasons, err := stale.get("/readyz")
		if err == nil {
			s.t.Fatal("a node with the old secret is ready")
		}
		if strings.Contains(string(reasons), "secret") {
			return nil
		}
		return err
	})
	must(s.t, s.listed(func(m member) bool { return m.ID == stale.name || len(m.Votes) > 0 }))
	must(s.t, stale.Kill())
	s.disconnect(stale.host)
}

// cutOff disconnects a host until both sides have noticed and the other nodes' clients have made progress without it.
func (s *scenario) cutOff(n *node) {
	s.load.markCutOff(n)
	s.disconnect(n.host)
	poll.Within(s.t, stall, n.name+" to report that it is not ready", func() error {
		if _, err := n.get("/readyz"); err == nil {
			return errors.New("it is ready")
		}
		return nil
	})
	s.load.awaitProgress(n)
	for _, other := range s.except(n) {
		// By then its Raft connections and routes have timed out too, and have to be opened again.
		poll.Within(s.t, stall, other.name+" to see "+n.name+" fail", func() error {
			members, err := other.members()
			if slices.ContainsFunc(members, func(m member) bool { return m.ID == n.name && m.Gossip == "alive" }) {
				return errors.New("gossip reports it alive")
			}
			return err
		})
		poll.Within(s.t, stall, "ok-to-stop to protect the majority on "+other.name, func() error {
			err := s.okToStop(other)
			if err == nil {
				return errors.New("it exits with code 0")
			}
			if strings.Contains(err.Error(), "not safe to stop") {
				return nil
			}
			return err
		})
	}
	s.reconnect(n.host)
	s.load.awaitHealed()
}

// killLeader kills the leader for good and starts a replacement once the other two serve all clients.
func (s *scenario) killLeader() {
	leader := s.leader()
	must(s.t, leader.Kill())
	s.load.awaitProgress()
	s.terminate(leader)
	s.load.attach(s.launch(1)...)
}

func (s *scenario) awaitForgotten() {
	poll.Within(s.t, forgetAfter+stall, "the nodes that are gone to be forgotten", func() error {
		return s.listed(func(member) bool { return true })
	})
}
