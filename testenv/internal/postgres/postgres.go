package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// Password is that of the superuser, whose name is postgres.
const Password = "correct-horse"

const nobody = 65534

// A Server is one database cluster. It does not outlive this process.
type Server struct {
	// Bin is the directory of psql and the other programs.
	Bin string

	dir, port string
	settings  []string
	wrapper   []string // the command under which the server runs, if any
	cmd       *exec.Cmd
	exited    chan struct{}
}

// New creates a database cluster and starts it. Each setting has the form name=value.
func New(ctx context.Context, port int, settings ...string) (*Server, error) {
	dir, err := os.MkdirTemp(tempDir(), "postgres")
	if err != nil {
		return nil, err
	}
	return NewIn(ctx, dir, port, settings...)
}

// NewIn is New with the files in an empty directory of the caller's choice, which Close deletes.
func NewIn(ctx context.Context, dir string, port int, settings ...string) (s *Server, err error) {
	s = &Server{dir: dir, port: strconv.Itoa(port), settings: settings}
	s.Bin, err = findPrograms()
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	err = s.create(ctx)
	if err == nil {
		err = s.Start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// tempDir returns TMPDIR, unless the server would run as nobody and could not reach it.
func tempDir() string {
	for dir := os.TempDir(); os.Geteuid() == 0 && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
			return "/tmp"
		}
	}
	return os.TempDir()
}

func findPrograms() (string, error) {
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path)
		return filepath.Dir(path), err
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(found) == 0 {
		return "", errors.New("initdb was not found; install PostgreSQL 13 or later, and put its programs on the PATH")
	}
	return filepath.Dir(found[len(found)-1]), nil
}

// ownDir gives the directory to the server's user.
func (s *Server) ownDir() error {
	if os.Geteuid() != 0 {
		return nil
	}
	return os.Chown(s.dir, nobody, nobody)
}

func (s *Server) create(ctx context.Context) error {
	if err := s.ownDir(); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(s.dir, "password"), []byte(Password), 0o644); err != nil {
		return err
	}
	out, err := s.command(ctx, "initdb", "--pgdata=data", "--username=postgres", "--pwfile=password",
		"--auth=scram-sha-256", "--encoding=UTF8", "--no-locale", "--no-sync").CombinedOutput()
	if err != nil {
		return fmt.Errorf("initdb: %w\n%s", err, out)
	}
	return nil
}

func (s *Server) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	if !filepath.IsAbs(program) {
		program = filepath.Join(s.Bin, program)
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = s.dir, []string{}, &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}

// URL connects the superuser to the database postgres.
func (s *Server) URL() string {
	return "postgres://postgres:" + Password + "@127.0.0.1:" + s.port + "/postgres?sslmode=disable"
}

// Start starts a stopped server, and waits until it accepts connections.
func (s *Server) Start(ctx context.Context) error {
	log, err := os.Create(filepath.Join(s.dir, "log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the server has its own
	args := append(slices.Clone(s.wrapper), filepath.Join(s.Bin, "postgres"))
	args = append(args, "-D", "data", "-h", "127.0.0.1", "-p", s.port, "-k", "")
	for _, setting := range s.settings {
		args = append(args, "-c", setting)
	}
	cmd, exited := s.command(context.WithoutCancel(ctx), args[0], args[1:]...), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	s.cmd, s.exited = cmd, exited
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_ = cmd.Wait() // the log says why
		cancel()
		close(exited)
	}()
	err = process.Until(ctx, func() error {
		return s.command(ctx, "pg_isready", "-h", "127.0.0.1", "-p", s.port, "-U", "postgres").Run()
	})
	if err != nil {
		return fmt.Errorf("PostgreSQL did not start: %w\n%s", err, s.Log())
	}
	return nil
}

// PID returns the ID of the server's main process.
func (s *Server) PID() int { return s.cmd.Process.Pid }

// Log returns the end of the server's log.
func (s *Server) Log() string { return harness.Tail(filepath.Join(s.dir, "log"), 4096) }

// Stop ends the server without a checkpoint, so the next start recovers as from a crash.
func (s *Server) Stop() {
	if s.cmd != nil {
		_ = s.cmd.Process.Signal(syscall.SIGQUIT) // fails if it has exited
		<-s.exited
	}
}

// Close stops the server and deletes its files.
func (s *Server) Close() error {
	s.Stop()
	return os.RemoveAll(s.dir)
}
