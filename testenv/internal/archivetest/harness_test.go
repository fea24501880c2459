package archivetest

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const place = "s3://jobs/production"

// A site is an S3 server, and the binary that uses it.
type site struct {
	tb             testing.TB
	bin, dir       string
	ports          freeport.Ports
	address        string // of the S3 server
	key, secret    string
	token          string // of a session
	s3Flags        []string
	s3, archiver   *process.Child
	archiverListen string
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// newLargeSite has no ETags. rclone computes them in each listing, which would take longer than a request may stay silent.
func newLargeSite(tb testing.TB) *site { return newSite(tb, "--etag-hash", "") }

func newSite(tb testing.TB, s3Flags ...string) *site {
	s := newSiteWithoutServer(tb, "RCLONE")
	s.s3Flags = s3Flags
	must(tb, os.MkdirAll(filepath.Join(s.dir, "s3", "jobs"), 0o700))
	s.startS3()
	return s
}

// newSiteWithoutServer takes the name of the variable that has the path of the server's program.
func newSiteWithoutServer(tb testing.TB, program string) *site {
	if os.Getenv(program) == "" {
		tb.Skipf("needs %s; run make archive", program)
	}
	s := &site{tb: tb, bin: os.Getenv("HOLDFAST_BIN"), dir: tb.TempDir(), key: "test-key", secret: "test-secret"}
	var err error
	if s.bin == "" {
		s.bin, err = process.Build(tb.Context(), "../../..", s.dir)
		must(tb, err)
	}
	s.address, err = s.ports.Address()
	must(tb, err)
	s.archiverListen, err = s.ports.Address()
	must(tb, err)
	return s
}

func (s *site) start(name string, env []string, bin string, args ...string) *process.Child {
	child, err := process.StartChild(filepath.Join(s.dir, name+".log"), env, bin, args...)
	must(s.tb, err)
	s.tb.Cleanup(func() { _ = child.Kill() })
	return child
}

func (s *site) startS3() {
	args := []string{
		"serve", "s3", filepath.Join(s.dir, "s3"), "--addr", s.address,
		"--auth-key", "test-key,test-secret", "--config", os.DevNull, "--cache-dir", filepath.Join(s.dir, "cache"),
	}
	s.s3 = s.start("s3", nil, os.Getenv("RCLONE"), append(args, s.s3Flags...)...)
	poll.For(s.tb, "the S3 server", func() error {
		conn, err := net.Dial("tcp", s.address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (s *site) environment() []string {
	return []string{
		"AWS_ENDPOINT_URL_S3=http://" + s.address, "AWS_ACCESS_KEY_ID=" + s.key, "AWS_SECRET_ACCESS_KEY=" + s.secret,
		"AWS_SESSION_TOKEN=" + s.token, "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true",
	}
}

func (s *site) startCluster(nodes int, args ...string) *process.Cluster {
	return processtest.Start(s.tb, process.Config{Bin: s.bin, Nodes: nodes, Args: append(args, "--disk-ballast", "0")})
}

// startArchiver uses the default settings, except for the flags.
func (s *site) startArchiver(c *process.Cluster, flags ...string) {
	var admins []string
	for _, n := range c.Nodes {
		admins = append(admins, n.Admin)
	}
	args := []string{"archive", "run", place, "--admin", strings.Join(admins, ","), "--listen", s.archiverListen}
	s.archiver = s.start("archiver", s.environment(), s.bin, append(args, flags...)...)
}

// try runs a command of the binary.
func (s *site) try(args ...string) (stdout string, state *os.ProcessState, err error) {
	ctx, cancel := context.WithTimeout(s.tb.Context(), 20*time.Minute)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, s.bin, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), s.environment()...), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", args, err, &stderr)
	}
	return string(out), cmd.ProcessState, err
}

func (s *site) run(args ...string) string {
	s.tb.Helper()
	out, _, err := s.try(args...)
	must(s.tb, err)
	return out
}

// awaitArchived waits until the archive can restore the present moment.
func (s *site) awaitArchived() {
	s.tb.Helper()
	now := time.Now()
	poll.Within(s.tb, 20*time.Minute, "the archive", func() error {
		if !s.archiver.Running() {
			s.tb.Fatalf("the archiver has exited:\n%s", s.archiver.Tail(4000))
		}
		age, err := s.archiveAge()
		if err == nil && age > time.Since(now).Seconds() {
			err = fmt.Errorf("it is %v s old:\n%s", age, s.archiver.Tail(2000))
		}
		return err
	})
}

type exported struct {
	File    string
	Created time.Time
	Bytes   int64
	process *os.ProcessState
}

func (s *site) export(flags ...string) (e exported) {
	s.tb.Helper()
	file := filepath.Join(s.tb.TempDir(), "jobs.backup")
	out, state, err := s.try(append([]string{"archive", "export", place, file, "--json"}, flags...)...)
	must(s.tb, err)
	must(s.tb, json.Unmarshal([]byte(out), &e))
	e.process = state
	return e
}

func (s *site) archiveAge() (age float64, err error) {
	metrics, err := (&process.Node{Admin: s.archiverListen}).Get(s.tb.Context(), "/metrics")
	if err == nil {
		_, value, _ := strings.Cut(string(metrics), "\nholdfast_archive_age_seconds ")
		_, err = fmt.Sscan(value, &age)
	}
	return age, err
}
