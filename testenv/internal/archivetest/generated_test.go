package archivetest

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/jepsen"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

var seeds = flag.Int("seeds", 3, "how many histories TestGeneratedFaults runs")

// clockError is how far the cluster's clock may be from the true time while one wall clock is wrong.
const clockError = 250 * time.Millisecond

// A faultySite is a cluster of three nodes under load, with an archiver and a path to the storage that can break.
type faultySite struct {
	*site
	t       *testing.T
	random  *rand.Rand
	cluster *process.Cluster
	path    *proxy.Proxy
	jobs    *ledger
}

// buildSkewed returns a binary whose wall clock can be moved.
func buildSkewed(t *testing.T) string {
	dir := t.TempDir()
	overlay, err := jepsen.Overlay(t.Context(), dir, "", 0)
	must(t, err)
	bin := filepath.Join(dir, "holdfast")
	build := overlay.Command(t.Context(), "-o", bin, "./cmd/holdfast")
	build.Dir = "../../.."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return bin
}

// TestGeneratedFaults applies each fault twice, in a seeded order, and compares exports with the ledger. Package archiver
// runs many more histories against a model of the cluster.
func TestGeneratedFaults(t *testing.T) {
	if os.Getenv("RCLONE") == "" {
		t.Skip("needs rclone; run make archive")
	}
	t.Setenv("HOLDFAST_BIN", buildSkewed(t))
	for seed := range *seeds {
		t.Run(strconv.Itoa(seed), func(t *testing.T) { startFaultySite(t, uint64(seed)).play() })
	}
}

func startFaultySite(t *testing.T, seed uint64) *faultySite {
	s := &faultySite{site: newSite(t), t: t, random: rand.New(rand.NewPCG(seed, 0)), jobs: new(ledger)}
	s.path = proxy.Start(t, s.address)
	s.cluster = processtest.New(t, process.Config{Bin: s.bin, Nodes: 3, Args: []string{"--groups", "3", "--disk-ballast", "0"}})
	for _, n := range s.cluster.Nodes {
		n.Env = []string{"HOLDFAST_WALL_OFFSET_FILE=" + s.wallFile(n)}
	}
	must(t, processtest.Boot(t.Context(), s.cluster))
	s.restartArchiver(0)
	load := newClients(t, s.cluster.URLs(), s.jobs)
	for _, queue := range []string{"A", "B"} {
		load.declare(t, queue)
		load.produce(queue, "job", false)
	}
	s.awaitArchived()
	return s
}

func (s *faultySite) play() {
	faults := []func(){s.askNodeWithWrongClock, s.restartNode, s.moveQueue, s.stallStorage, s.cutTransfers, s.loseSegment}
	for _, i := range s.random.Perm(2 * len(faults)) {
		s.t.Logf("fault %d at %v", i%len(faults), time.Now().UTC())
		faults[i%len(faults)]()
		s.jobs.awaitMore(s.t, 200)
		moment := time.Now()
		s.jobs.awaitMore(s.t, 200)
		s.awaitArchived()
		s.wantClaimed(s.export(), moment)
		s.wantClaimedAt(moment)
	}
	s.run("archive", "status", place)
}

func (s *faultySite) wallFile(n *process.Node) string { return filepath.Join(s.dir, n.ID+".wall") }

// restartArchiver makes the archiver ask a node first.
func (s *faultySite) restartArchiver(first int) {
	if s.archiver != nil {
		must(s.t, s.archiver.Kill())
	}
	var admins []string
	for i := range s.cluster.Nodes {
		admins = append(admins, s.cluster.Nodes[(first+i)%3].Admin)
	}
	s.archiver = s.start("archiver", append(s.environment(), "AWS_ENDPOINT_URL_S3=http://"+s.path.Addr()), s.bin,
		"archive", "run", place, "--admin", strings.Join(admins, ","), "--listen", s.archiverListen)
}

// askNodeWithWrongClock leaves the clocks of the other nodes right. The wrong node may lead groups.
func (s *faultySite) askNodeWithWrongClock() {
	wrong, by := s.random.IntN(3), []string{"1h", "1h", "-1h", "8760h"}[s.random.IntN(4)]
	for _, n := range s.cluster.Nodes {
		must(s.t, os.WriteFile(s.wallFile(n), []byte("0s"), 0o600))
	}
	must(s.t, os.WriteFile(s.wallFile(s.cluster.Nodes[wrong]), []byte(by), 0o600))
	s.restartArchiver(wrong)
}

func (s *faultySite) restartNode() {
	must(s.t, s.cluster.Nodes[s.random.IntN(3)].Kill())
	s.jobs.awaitMore(s.t, 100)
	must(s.t, processtest.Boot(s.t.Context(), s.cluster))
}

func (s *faultySite) moveQueue() {
	to := fmt.Sprint(1 + s.random.IntN(3))
	poll.For(s.t, "a move", func() error {
		_, _, err := s.try("cluster", "move", "A", "--to", to, "--admin", s.cluster.Nodes[0].Admin)
		return err
	})
}

func (s *faultySite) stallStorage() {
	s.path.Freeze()
	s.jobs.awaitMore(s.t, 600)
	s.path.Drop()
	s.path.Thaw()
}

func (s *faultySite) cutTransfers() {
	s.path.Limit(20<<10, 0) // so that an upload is always under way
	for range 3 {
		s.jobs.awaitMore(s.t, 150)
		s.path.Drop()
	}
	s.path.Limit(0, 0)
}

// loseSegment deletes a recent segment. The status must fail until the archiver has noticed that and stored new bases.
func (s *faultySite) loseSegment() {
	must(s.t, s.archiver.Kill())
	must(s.t, s.s3.Kill()) // it caches its listings
	segments, err := filepath.Glob(s.dir + "/s3/jobs/production/*/v1/log/*")
	must(s.t, err)
	must(s.t, os.Remove(segments[len(segments)-2]))
	s.startS3()
	_, state, _ := s.try("archive", "status", place)
	if state.ExitCode() != 1 {
		s.t.Errorf("without %s, the status exits with %d", segments[len(segments)-2], state.ExitCode())
	}
	s.restartArchiver(s.random.IntN(3))
	poll.Within(s.t, 2*time.Minute, "new bases", func() error {
		_, _, err := s.try("archive", "status", place)
		return err
	})
}

// wantClaimedAt allows an export to fail only for a gap.
func (s *faultySite) wantClaimedAt(moment time.Time) {
	e := exported{File: filepath.Join(s.t.TempDir(), "jobs.backup")}
	out, _, err := s.try("archive", "export", place, e.File, "--json", "--at", moment.Format(time.RFC3339Nano))
	if err != nil && strings.Contains(err.Error(), "inside a gap") {
		s.t.Log(err)
		return
	}
	must(s.t, err)
	must(s.t, json.Unmarshal([]byte(out), &e))
	s.wantClaimed(e, moment.Add(-5*time.Second))
}

// wantClaimed checks that an export reaches a moment, and has every job that was confirmed before its own. A backup is not
// compressed, and the payload of each job is its ID.
func (s *faultySite) wantClaimed(e exported, atLeast time.Time) {
	s.t.Helper()
	data, err := os.ReadFile(e.File)
	must(s.t, err)
	found := make(map[string]bool)
	for _, id := range regexp.MustCompile(`[AB]-job-\d+`).FindAll(data, -1) {
		found[string(id)] = true
	}
	var claimed, missing int
	for id, job := range s.jobs.snapshot() {
		if job.confirmed.IsZero() || job.confirmed.After(e.Created.Add(-clockError)) {
			continue
		}
		claimed++
		if !found[id] {
			missing++
		}
	}
	if missing > 0 || claimed == 0 || e.Created.Before(atLeast.Add(-clockError)) || time.Until(e.Created) > clockError {
		s.t.Fatalf("an export as of %v, which should reach %v, lacks %d of %d jobs:\n%s",
			e.Created, atLeast.UTC(), missing, claimed, s.archiver.Tail(3000))
	}
}
