package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// Each pool has one connection, so all of its clients share a session of the server.
const poolerConfig = `[databases]
transaction = host=127.0.0.1 port=%[1]s dbname=postgres pool_mode=transaction
statement = host=127.0.0.1 port=%[1]s dbname=postgres pool_mode=statement
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %[2]s
unix_socket_dir =
auth_type = scram-sha-256
auth_file = pooler.users
default_pool_size = 1
logfile = pooler.log
`

// A Pooler is a PgBouncer in front of a Server.
type Pooler struct {
	port string
	cmd  *exec.Cmd
}

// StartPooler starts PgBouncer, and waits until it accepts connections.
func (s *Server) StartPooler(ctx context.Context, port int) (*Pooler, error) {
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program = "/usr/sbin/pgbouncer"
	}
	p := &Pooler{port: strconv.Itoa(port), cmd: s.command(context.WithoutCancel(ctx), program, "pooler.ini")}
	if err := errors.Join(
		os.WriteFile(filepath.Join(s.dir, "pooler.ini"), fmt.Appendf(nil, poolerConfig, s.port, p.port), 0o644),
		os.WriteFile(filepath.Join(s.dir, "pooler.users"), fmt.Appendf(nil, "\"postgres\" %q\n", Password), 0o644),
	); err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w; install PgBouncer", err)
	}
	err = process.Until(ctx, func() error {
		return s.command(ctx, "pg_isready", "-h", "127.0.0.1", "-p", p.port, "-U", "postgres", "-d", "transaction").Run()
	})
	if err != nil {
		p.Close()
		log := harness.Tail(filepath.Join(s.dir, "pooler.log"), 4096)
		return nil, fmt.Errorf("the pooler did not start: %w\n%s", err, log)
	}
	return p, nil
}

// URL connects the superuser through the pool of a mode, "transaction" or "statement".
func (p *Pooler) URL(mode string) string {
	return "postgres://postgres:" + Password + "@127.0.0.1:" + p.port + "/" + mode + "?sslmode=disable"
}

// Close stops the pooler.
func (p *Pooler) Close() {
	_ = p.cmd.Process.Kill() // fails if it has exited
	_ = p.cmd.Wait()         // reports the kill
}
