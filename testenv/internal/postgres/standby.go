package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

// NewReplicated starts a primary on the first port, and a streaming standby on each of the others. A commit waits until
// one standby has synced it. Each server runs under the command wrapper, and has its files below dir. The caller closes
// the returned servers, also after an error. The first is the primary.
func NewReplicated(ctx context.Context, dir string, ports []int, wrapper, settings []string) (all []*Server, _ error) {
	bin, err := findPrograms()
	if err != nil {
		return nil, err
	}
	for i, port := range ports {
		s := &Server{Bin: bin, dir: filepath.Join(dir, strconv.Itoa(i)), port: strconv.Itoa(port), wrapper: wrapper}
		all = append(all, s)
		if err := os.Mkdir(s.dir, 0o700); err != nil {
			return all, err
		}
		role := "synchronous_standby_names=ANY 1 (*)"
		if i == 0 {
			err = s.create(ctx)
		} else {
			role = "primary_conninfo=" + all[0].URL()
			err = s.createStandby(ctx, all[0])
		}
		if err != nil {
			return all, err
		}
		s.settings = append([]string{role}, settings...)
	}
	for _, s := range all {
		if err := s.Start(ctx); err != nil {
			return all, err
		}
	}
	return all, process.Until(ctx, func() error { return all[0].checkStandbys(ctx, len(all)-1) })
}

// createStandby copies the files of a primary that has not started yet.
func (s *Server) createStandby(ctx context.Context, primary *Server) error {
	if err := s.ownDir(); err != nil {
		return err
	}
	if out, err := s.command(ctx, "/bin/cp", "-a", filepath.Join(primary.dir, "data"), "data").CombinedOutput(); err != nil {
		return fmt.Errorf("copying the primary: %w\n%s", err, out)
	}
	signal := filepath.Join(s.dir, "data", "standby.signal")
	return errors.Join(os.WriteFile(signal, nil, 0o600), os.Chmod(signal, 0o666)) // the server's user opens it for writing
}

// checkStandbys returns an error unless this many standbys stream from the server and count for its commits.
func (s *Server) checkStandbys(ctx context.Context, want int) error {
	const query = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'"
	out, err := s.command(ctx, "psql", "-XAtc", query, s.URL()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("psql: %w\n%s", err, out)
	}
	if got := strings.TrimSpace(string(out)); got != strconv.Itoa(want) {
		return fmt.Errorf("%s of %d standbys are streaming", got, want)
	}
	return nil
}
