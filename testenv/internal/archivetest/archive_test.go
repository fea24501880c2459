package archivetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

func TestALostClusterLosesOnlySeconds(t *testing.T) {
	s, jobs, queues := newSite(t), new(ledger), []string{"A", "B", "C"}
	c := s.startCluster(3, "--groups", "3")
	s.startArchiver(c)
	load := newClients(t, c.URLs(), jobs)
	load.declare(t, queues...)
	for _, queue := range queues {
		load.produce(queue, "p", true)
		for range 3 {
			load.work(queue, 0)
		}
	}
	for round := range 4 {
		jobs.awaitMore(t, 500)
		leader, err := c.Leader(t.Context(), round)
		must(t, err)
		must(t, leader.Kill())
		jobs.awaitMore(t, 200)
		must(t, processtest.Boot(t.Context(), c))
		must(t, s.archiver.Kill())
		move := func(queue string, to int) {
			poll.For(t, "a move", func() error {
				_, _, err := s.try("cluster", "move", queue, "--to", fmt.Sprint(1+to%3), "--admin", c.Nodes[0].Admin)
				return err
			})
		}
		move(queues[round%3], round+1)
		s.startArchiver(c)
		move(queues[(round+1)%3], round)
		if round == 2 {
			must(t, s.s3.Kill())
			poll.For(t, "the outage", func() bool { return strings.Contains(s.archiver.Tail(1000), "no reply from the storage") })
			jobs.awaitMore(t, 3000) // the cluster keeps serving
			s.startS3()
		}
	}
	s.awaitArchived()
	jobs.awaitMore(t, 1500)
	if load.ended.Load() == 0 {
		t.Fatal("the workers have finished no job")
	}
	end := time.Now()
	must(t, s.archiver.Kill())
	must(t, c.KillAll())
	load.stop()
	for _, n := range c.Nodes {
		must(t, os.RemoveAll(filepath.Join(c.Dir, n.ID)))
	}

	t.Log(s.archiver.Tail(6000), s.run("archive", "status", place))
	backup := s.export()
	if lost := end.Sub(backup.Created); lost > 3*time.Second {
		t.Errorf("the export ends %v before the cluster", lost)
	}
	restored := processtest.New(t, process.Config{Bin: s.bin, Nodes: 3, Args: []string{"--groups", "3", "--disk-ballast", "0"}})
	s.run("restore", backup.File, "--data-dir", filepath.Join(restored.Dir, "n1"), "--node-id", "n1")
	must(t, processtest.Boot(t.Context(), restored))
	workers := newClients(t, restored.URLs(), new(ledger))
	for _, queue := range slices.Repeat(queues, 3) {
		workers.work(queue, 0)
	}
	for _, queue := range queues {
		workers.awaitDrained(t, queue)
	}
	checked, workflows := 0, 0
	for id, job := range jobs.jobs {
		if job.confirmed.IsZero() || job.confirmed.After(backup.Created) {
			continue
		}
		reply, err := workers.send("$JS.API.JOB.INFO."+job.queue, fmt.Sprintf(`{"id":%q}`, id))
		if err != nil || !strings.Contains(string(reply.Data), `"state":"done"`) {
			t.Fatalf("the job %s, confirmed %v before the moment: %v, %v", id, backup.Created.Sub(job.confirmed), reply, err)
		}
		checked++
		workflows += strings.Count(string(reply.Data), `"journal":`)
	}
	t.Logf("the export ends %v before the cluster, and has all %d jobs; %d of them are workflows, and %d jobs ended after it",
		end.Sub(backup.Created), checked, workflows, workers.size())
	if workflows == 0 || workers.size() == 0 {
		t.Error("no workflow was open at the end")
	}
}

// guideCommands returns the commands of a block in the backup guide, with its example values replaced.
func guideCommands(t *testing.T, firstWords string, values *strings.Replacer) (commands [][]string) {
	guide, err := os.ReadFile("../../../docs/operations/backup.md")
	must(t, err)
	_, block, found := strings.Cut(string(guide), "```sh\n"+firstWords)
	if !found {
		t.Fatalf("the guide has no block that begins with %q", firstWords)
	}
	block, _, _ = strings.Cut(firstWords+block, "```")
	for line := range strings.Lines(values.Replace(block)) {
		commands = append(commands, strings.Fields(line)[1:])
	}
	return commands
}

// awaitRestoreAt returns the restore_at of a purge in the trail, as its text and as a time.
func awaitRestoreAt(t *testing.T, c *process.Cluster) (text string, at time.Time) {
	poll.For(t, "the trail's line", func() bool {
		for _, n := range c.Nodes {
			if match := regexp.MustCompile(`"action":"purge".*"restore_at":"([^"]+)"`).FindStringSubmatch(n.Log(1 << 20)); match != nil {
				text = match[1]
			}
		}
		return text != ""
	})
	at, err := time.Parse(time.RFC3339Nano, text)
	must(t, err)
	return text, at
}

func TestErrorsOfARealServerNameTheirCause(t *testing.T) {
	s := newSite(t)
	c := s.startCluster(1)
	s.startArchiver(c)
	s.awaitArchived()
	must(t, s.archiver.Kill())
	file := filepath.Join(t.TempDir(), "jobs.backup")
	wantError := func(text string, args ...string) {
		t.Helper()
		_, _, err := s.try(append([]string{"archive"}, args...)...)
		if _, statErr := os.Stat(file); err == nil || !strings.Contains(err.Error(), text) || statErr == nil {
			t.Errorf("got %v, want %q and no file", err, text)
		}
	}
	wantError(`the bucket "typo" does not exist`, "run", "s3://typo", "--admin", c.Nodes[0].Admin)
	bases, err := filepath.Glob(s.dir + "/s3/jobs/production/*/v1/base/*")
	must(t, err)
	for text, fault := range map[string]func() error{
		"is corrupt": func() error { return os.WriteFile(bases[0], []byte("HFAR"), 0o600) },
		"is missing": func() error { return os.Remove(bases[0]) },
	} {
		must(t, s.s3.Kill()) // it caches its listings
		must(t, fault())
		s.startS3()
		wantError(filepath.Base(bases[0])+" "+text, "export", place, file)
	}
	s.secret = "wrong"
	wantError("rejects the credentials", "run", place, "--admin", c.Nodes[0].Admin)
	wantError("rejects the credentials", "export", place, file)
}
