package offline

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	salvageVersion = 1
	// streamRows starts the keys of the rows of group 0 that name streams.
	streamRows = replication.StreamPrefix
	// scratchDir is the temporary directory, below the output, in which a state is rebuilt.
	scratchDir = "scratch"
)

// Run copies the intact messages out of a stopped node's files.
func (c *SalvageCmd) Run(env *shell.Env) error {
	s, err := openDataDir(c.Dir)
	if err != nil {
		return err
	}
	if err := ensureEmptyDir(c.Out); err != nil {
		return errors.Join(shell.Usage(err), s.lock.Release())
	}
	r := &salvageReport{Version: salvageVersion, Dir: c.Dir, Problems: []string{}}
	if !s.printIdentity(env) {
		r.Problems = append(r.Problems, filepath.Join(c.Dir, "NODE")+" is corrupt")
	}
	names := s.readStreamRows(env, r, c.Out)
	for _, group := range s.groupsWithFiles() {
		if group == 0 {
			continue
		}
		for _, source := range s.replicaDirs(group) {
			w := &salvager{env: env, report: r, group: group, dir: source, out: c.Out, names: names}
			if err := w.copyReplica(); err != nil {
				return errors.Join(err, s.lock.Release())
			}
		}
	}
	b, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = os.WriteFile(filepath.Join(c.Out, "report.json"), append(b, '\n'), 0o600)
	}
	if err := errors.Join(err, s.lock.Release()); err != nil {
		return err
	}
	r.print(env)
	if len(r.Problems) > 0 {
		return shell.Exit(shell.ExitCorrupt, fmt.Errorf("problems found: %d; see %s", len(r.Problems),
			filepath.Join(c.Out, "report.json")))
	}
	return nil
}

func (r *salvageReport) print(env *shell.Env) {
	for _, source := range r.Sources {
		env.Line("%s: state %s, log %s", source.Source, source.State, source.Log)
		for _, st := range source.Streams {
			env.Line("  %s: %d messages, sequences %d to %d, %d of them from the log only", st.File, st.Messages, st.First,
				st.Last, st.FromLog)
		}
	}
	for _, p := range r.Problems {
		env.Line("problem: %s", p)
	}
}

// ensureEmptyDir creates a directory, or accepts an empty one.
func ensureEmptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return os.MkdirAll(dir, 0o750)
	case err != nil:
		return err
	case len(entries) > 0:
		return fmt.Errorf("%s is not empty; give an empty or new directory", dir)
	}
	return nil
}

// keptPrefix starts the name of a directory in damaged-<time>: the quarantined files of a group that has left the node.
const keptPrefix = "group-"

// groupsWithFiles returns the groups that the node holds or has quarantined files of, ascending.
func (s *dataDir) groupsWithFiles() []int {
	groups := slices.Clone(s.groups)
	for _, dir := range globSorted(s.dir, "damaged-*", keptPrefix+"*") {
		if n, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(dir), keptPrefix)); err == nil {
			groups = append(groups, n)
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// replicaDirs returns the replicas of a group: the current one, then the quarantined ones.
func (s *dataDir) replicaDirs(group int) []string {
	var dirs []string
	if slices.Contains(s.groups, group) {
		dirs = append(dirs, s.groupPath(group, ""))
		dirs = append(dirs, globSorted(dirs[0], "damaged-*")...)
	}
	for _, kept := range globSorted(s.dir, "damaged-*", keptPrefix+strconv.Itoa(group)) {
		if shell.Exists(filepath.Join(kept, "DAMAGED")) { // else the files of its last replica were healthy, and are gone
			dirs = append(dirs, kept)
		}
		dirs = append(dirs, globSorted(kept, "damaged-*")...)
	}
	return dirs
}

// globSorted returns the paths below dir that match a pattern, sorted.
func globSorted(dir string, pattern ...string) []string {
	found, _ := fs.Glob(os.DirFS(dir), path.Join(pattern...)) // the patterns are valid
	for i := range found {
		found[i] = filepath.Join(dir, found[i])
	}
	return found
}

// readStreamRows reads the rows of group 0 that name streams, from every replica of it.
func (s *dataDir) readStreamRows(env *shell.Env, r *salvageReport, to string) map[record.StreamID]json.RawMessage {
	out := make(map[record.StreamID]json.RawMessage)
	if !slices.Contains(s.groups, 0) {
		return out
	}
	take := func(value []byte) {
		var row record.StreamRow
		if json.Unmarshal(value, &row) == nil {
			out[row.ID] = slices.Clone(value)
		}
	}
	for _, dir := range slices.Backward(s.replicaDirs(0)) {
		scratch := filepath.Join(to, scratchDir)
		store, found := openState(env.Context, dir, scratch)
		if store != nil {
			found = append(found, store.ScanMeta(streamRows, func(row record.MetaRow) bool {
				take(row.Value)
				return true
			}), store.Close())
		}
		found = append(found, os.RemoveAll(scratch))
		// The log has the rows that the state lacks or has lost.
		for _, err := range append(found, scanStreamRows(dir, take)) {
			if err != nil && !errors.Is(err, record.ErrNotFound) && !errors.Is(err, fs.ErrNotExist) {
				r.Problems = append(r.Problems, err.Error())
			}
		}
	}
	return out
}

// deletion is the messages of a stream that unapplied log entries delete.
type deletion struct {
	upTo   uint64 // the last entry that deletes the whole stream, or 0; a move may bring it back
	seqs   map[uint64]bool
	ranges [][2]uint64
}

func (d *deletion) has(seq uint64, from origin) bool {
	if d == nil {
		return false
	}
	purged := d.upTo != 0 && from.entry <= d.upTo
	return purged || d.seqs[seq] ||
		slices.ContainsFunc(d.ranges, func(r [2]uint64) bool { return r[0] <= seq && seq <= r[1] })
}

// salvager reads one replica.
type salvager struct {
	env    *shell.Env
	report *salvageReport
	group  int
	dir    string // holds log and state
	out    string
	names  map[record.StreamID]json.RawMessage

	source       *salvageSource
	rebuilt      *storage.Store // the state if it was rebuilt from tables
	fence        record.Fence
	links        linkedPayloads
	descriptions map[record.StreamID][]byte
	deleted      map[record.StreamID]*deletion
	files        map[record.StreamID]*streamFile
	// movedIn has the streams whose move here ends in the log, and the sequences of theirs that were copied.
	movedIn map[record.StreamID]map[uint64]bool
}

// copyReplica copies a replica's messages. It returns errors of the output; corruption goes into the report.
func (w *salvager) copyReplica() error {
	name, err := filepath.Rel(w.report.Dir, w.dir)
	if err != nil {
		name = w.dir
	}
	w.source = &salvageSource{Source: name, Group: w.group, Streams: []*salvageStream{}}
	w.report.Sources = append(w.report.Sources, w.source)
	w.descriptions, w.deleted = make(map[record.StreamID][]byte), make(map[record.StreamID]*deletion)
	w.files, w.movedIn = make(map[record.StreamID]*streamFile), make(map[record.StreamID]map[uint64]bool)
	scratch := filepath.Join(w.out, scratchDir)
	store, found := openState(w.env.Context, w.dir, scratch)
	w.source.State = w.recordStatus(found...)
	if store != nil {
		a := store.Applied()
		w.fence, w.source.Applied = a.Fence, a.Index
		if len(found) > 0 {
			w.rebuilt = store
		}
	}
	w.links = linkedPayloads{state: store, report: w.addProblem, wanted: make(map[messageID][]byte)}
	w.source.Log = w.recordStatus(w.scanLog()) // first, so that deleted messages are not copied
	err = nil
	if store != nil {
		err = w.copyState(store)
	}
	if err == nil {
		err = w.copyLog()
	}
	if store != nil {
		if closed := store.Close(); closed != nil {
			w.addProblem(closed)
		}
	}
	err = errors.Join(err, os.RemoveAll(scratch))
	for _, id := range slices.Sorted(maps.Keys(w.files)) {
		f := w.files[id]
		err = errors.Join(err, f.close())
		w.source.Streams = append(w.source.Streams, f.summary)
	}
	return err
}

// recordStatus adds the errors of a log or state to the report, and returns its status.
func (w *salvager) recordStatus(found ...error) string {
	err := errors.Join(found...)
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, record.ErrNotFound), errors.Is(err, fs.ErrNotExist) && !errors.Is(err, record.ErrDamaged):
		return "empty"
	}
	for _, e := range found {
		if e != nil {
			w.addProblem(e)
		}
	}
	return err.Error()
}

func (w *salvager) addProblem(err error) {
	w.report.Problems = append(w.report.Problems, err.Error())
}

// outputFile returns the output of a stream. The first call creates it and writes its first line.
func (w *salvager) outputFile(id record.StreamID) (*streamFile, error) {
	if f := w.files[id]; f != nil {
		return f, nil
	}
	quarantines := slices.DeleteFunc(strings.Split(filepath.ToSlash(w.source.Source), "/"), func(name string) bool {
		return !strings.HasPrefix(name, "damaged-")
	})
	dir := filepath.Join(w.out, strings.Join(append([]string{"group", strconv.Itoa(w.group)}, quarantines...), "-"))
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, fmt.Sprintf("stream-%d.jsonl", id))
	f, err := newStreamFile(file, &salvageStream{ID: id, File: file})
	if err != nil {
		return nil, err
	}
	w.files[id] = f
	head := salvageHead{Version: salvageVersion, Stream: id, Group: w.group, Directory: w.names[id]}
	if d := w.descriptions[id]; json.Valid(d) {
		head.Description = d
	}
	err = f.writeLine(head)
	return f, err
}
