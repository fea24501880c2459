package upgrade

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// withEachMembership runs a subtest on three stopped nodes of a release that use gossip, and another with --peers.
func withEachMembership(t *testing.T, release string, test func(*rollout)) {
	for name, peers := range map[string]bool{"gossip": false, "peers": true} {
		t.Run(name, func(t *testing.T) { test(newRollout(t, release, process.Config{Nodes: 3, Peers: peers})) })
	}
}

// TestFullStopLosesNothing kills all nodes of a release under load, and starts them on the current build.
func TestFullStopLosesNothing(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		test := func(r *rollout) { r.checkRestarted(r.killLoaded()) }
		withEachMembership(t, release, test)
		if levelOf(t, release) >= historyLevel {
			t.Run("three copies on four nodes", func(t *testing.T) { test(newRollout(t, release, fourNodes())) })
		}
	})
}

// TestFullStopSurvivesKillsWhileTheLevelRises kills one node just before the rise, and another just after it.
func TestFullStopSurvivesKillsWhileTheLevelRises(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		r := newRollout(t, release, process.Config{Nodes: 3})
		want := r.killLoaded()
		two, last := r.c.Nodes[:2], r.c.Nodes[2]
		leader := r.startWithout(last)

		// Only the registration of the last node is missing. No majority can store it while the two others are frozen,
		// so the leader certainly dies before the rise.
		signalAll(t, two, syscall.SIGSTOP)
		must(t, last.Start())
		poll.Within(t, patience, last.ID+" has opened its groups", func() error {
			groups, err := last.Raft(t.Context())
			if len(groups) == 0 {
				return errors.Join(errors.New("it has none"), err)
			}
			return nil
		})
		must(t, leader.Kill())
		if got := featureLevel(t, last); got > r.level {
			t.Fatalf("%s reports feature level %d before its registration", last.ID, got)
		}
		signalAll(t, two, syscall.SIGCONT)

		risen := fmt.Sprintf(`every member supports it","feature_level":%d`, replication.FeatureLevel)
		must(t, harness.Until(bounded(t), time.Millisecond, func() error {
			i := slices.IndexFunc(r.c.Nodes, func(n *process.Node) bool { return strings.Contains(n.Log(1<<16), risen) })
			if i < 0 {
				return errors.New("no node has raised the level")
			}
			t.Logf("killed %s before the rise, and %s when it had raised the level", leader.ID, r.c.Nodes[i].ID)
			return r.c.Nodes[i].Kill()
		}))
		r.checkRestarted(want)
	})
}

func signalAll(t *testing.T, nodes []*process.Node, signal syscall.Signal) {
	for _, n := range nodes {
		must(t, n.Signal(signal))
	}
}

// TestFullStopWaitsUntilALostNodeIsRemoved starts two of three nodes on data that they may not serve yet.
func TestFullStopWaitsUntilALostNodeIsRemoved(t *testing.T) {
	forEachOutdatedRelease(t, func(t *testing.T, release string) {
		withEachMembership(t, release, func(r *rollout) {
			t, want, lost := r.t, r.killLoaded(), r.c.Nodes[2]
			r.clients[2].stopPublishing()
			r.startWithout(lost)
			r.c.Nodes, r.clients = r.c.Nodes[:2], r.clients[:2]
			for _, n := range r.c.Nodes {
				err := n.Ready(t.Context())
				if text := fmt.Sprint(err); !strings.Contains(text, lost.ID) || !strings.Contains(text, "holdfast cluster remove") {
					t.Fatalf("the readiness of %s does not name the lost node and the remedy: %v", n.ID, err)
				}
			}
			runCommand(t, buildCurrent(t), "cluster", "remove", lost.ID, "--admin", r.c.Nodes[0].Admin)
			r.checkRestarted(want)
		})
	})
}

// TestFullStopThatMissesANodeCanBeRepeated starts the last node on its release, beside two upgraded nodes that wait for it.
// They must exit, and must have written nothing that the release cannot read.
func TestFullStopThatMissesANodeCanBeRepeated(t *testing.T) {
	forEachOutdatedRelease(t, func(t *testing.T, release string) {
		withEachMembership(t, release, func(r *rollout) {
			t, want, missed := r.t, r.killLoaded(), r.c.Nodes[2]
			r.startWithout(missed)
			r.setBinary(buildRelease(t, release))
			must(t, missed.Start())
			for _, n := range r.c.Nodes[:2] {
				wantRejected(t, n, missed.ID+" runs an earlier release", "stop every node")
			}

			must(t, processtest.Boot(t.Context(), r.c))
			r.checkService(missed, "back on the release")
			must(t, r.c.KillAll())
			r.setBinary(buildCurrent(t))
			r.checkRestarted(want)
		})
	})
}

// forEachOutdatedRelease is forEachRelease for the releases below replication.BaseLevel.
func forEachOutdatedRelease(t *testing.T, test func(t *testing.T, release string)) {
	forEachRelease(t, func(t *testing.T, release string) {
		if levelOf(t, release) >= replication.BaseLevel {
			t.Skip("the data of this release is served at once")
		}
		test(t, release)
	})
}

// setBinary chooses the program for the next start of each node.
func (r *rollout) setBinary(path string) {
	for _, n := range r.c.Nodes {
		n.SetBinary(path)
	}
}

// killLoaded fills a cluster of the release, and kills it while its clients work. The nodes then start on the current build.
func (r *rollout) killLoaded() *manifest {
	t, w := r.t, newWorkload(r.t)
	r.start()
	w.js = r.clients[0].js
	for round := range 2 {
		w.run(r.level, round)
	}
	m := &manifest{sets: *writeSets(t, w.js, r.level, "old"), Mirrors: r.level >= historyLevel}
	m.Streams = readStreams(t, w.js)
	m.Unacked = w.unacked(m.Streams)
	must(t, r.c.KillAll())
	r.setBinary(buildCurrent(t))
	return m
}

// startWithout starts the other nodes, and waits until each has seen that only this one keeps the level from rising.
// It returns the leader of the metadata group.
func (r *rollout) startWithout(missing *process.Node) *process.Node {
	others := slices.DeleteFunc(slices.Clone(r.c.Nodes), func(n *process.Node) bool { return n == missing })
	for _, n := range others {
		must(r.t, n.Start())
	}
	// A killed node starts from its flushed state, which can lack the rows of other nodes. The leader has replayed its log.
	leader, err := r.c.Leader(bounded(r.t), 0)
	must(r.t, err)
	for _, n := range others {
		poll.Within(r.t, patience, n.ID+" waits only for "+missing.ID, func() error {
			health, err := n.Get(r.t.Context(), "/healthz")
			if text := fmt.Sprintf("%s %v", health, err); !strings.Contains(text, "an earlier release runs on "+missing.ID+" ") {
				return errors.New(text)
			}
			return nil
		})
	}
	return leader
}

// checkRestarted starts the nodes that do not run, and expects all data of killLoaded.
func (r *rollout) checkRestarted(want *manifest) {
	must(r.t, processtest.Boot(r.t.Context(), r.c))
	r.awaitLevel(replication.FeatureLevel)
	r.checkService(r.c.Nodes[0], "restarted")
	checkData(r.t, want, r.clients[0].js)
	verifyReplicas(r.t, r.c.Nodes[0])
	r.checkClients()
}

// TestNodeThatIsRolledFromAnOlderLevelExits upgrades one node of a running cluster that is below replication.BaseLevel.
// The previous release is held below that level.
func TestNodeThatIsRolledFromAnOlderLevelExits(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		withEachMembership(t, release, func(r *rollout) {
			t, n := r.t, r.c.Nodes[0]
			remedies := []string{"stop every node", "0.9.0"}
			if r.level >= replication.BaseLevel {
				r.hold(replication.BaseLevel - 1)
				remedies = append(remedies, "--max-feature-level")
			}
			r.start()
			stop(t, n)
			dir, held := filepath.Join(r.c.Dir, n.ID), n.Env
			before := hashFiles(t, dir)

			n.Env = nil
			n.SetBinary(buildCurrent(t))
			must(t, n.Start())
			wantRejected(t, n, remedies...)
			if diff := cmp.Diff(before, hashFiles(t, dir)); diff != "" {
				t.Errorf("the data directory has changed (-before +after):\n%s", diff)
			}

			n.Env = held
			n.SetBinary(buildRelease(t, release))
			must(t, processtest.Boot(t.Context(), r.c))
			r.checkService(n, "back on the release")
			r.checkClients()
		})
	})
}

// hashFiles returns the hash of each file in a directory, by its relative path. It leaves out LOCK, which every start writes.
func hashFiles(t *testing.T, dir string) map[string]string {
	hashes := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || path == "LOCK" {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		hashes[path] = fmt.Sprintf("%x", sha256.Sum256(data))
		return err
	}))
	return hashes
}
