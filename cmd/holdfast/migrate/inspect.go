package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// stream holds a run's information about one stream.
type stream struct {
	name   string
	source string // identifies the stream on the source, also against a later one of the same name
	// state and consumers are the source's, before the copy.
	state     jsapi.StreamState
	consumers []*jsapi.ConsumerInfo
	config    *jsapi.StreamConfig // for the target
	sealed    bool
	origins   origins

	exists  bool               // on the target
	earlier *jsapi.ImportState // of an earlier run, or nil

	notes     []string // differences that the copy will have
	problems  []string // why it cannot be copied
	summaries []string // of the copied consumers
}

func (s *stream) addNote(format string, args ...any) {
	s.notes = append(s.notes, fmt.Sprintf(format, args...))
}

func (s *stream) addProblem(format string, args ...any) {
	s.problems = append(s.problems, fmt.Sprintf(format, args...))
}

func (s *stream) isImported() bool { return s.earlier != nil && s.earlier.Done }

func sourceOf(info *jsapi.StreamInfo) string {
	return "stream created " + info.Created.UTC().Format(time.RFC3339Nano)
}

// checkServers fails early unless the source is a JetStream server and the target accepts imports.
func (r *run) checkServers(ctx context.Context) error {
	if _, err := callOnce[jsapi.Response](ctx, r.from, r.from.apiSubject(jsapi.VerbStreamNames), nil); err != nil {
		return fmt.Errorf("cannot list the streams of --from: %w", err)
	}
	_, err := callOnce[jsapi.Response](ctx, r.to, r.to.apiSubject(jsapi.VerbStreamImport, "holdfast-import-probe"), nil)
	switch {
	case err == nil, jsapi.IsCode(err, jsapi.CodeStreamNotFound):
		return nil
	case errors.Is(err, natsclient.ErrNoReply), jsapi.IsCode(err, jsapi.CodeBadRequest):
		return fmt.Errorf("--to accepts no import; it must be a Holdfast cluster: %w", err)
	}
	return fmt.Errorf("--to accepts no import: %w", err)
}

// selectedStreams returns the names of the streams to copy, sorted.
func (r *run) selectedStreams(ctx context.Context) ([]string, error) {
	names, err := r.from.streamNames(ctx)
	if err != nil {
		return nil, err
	}
	r.sourceStreams = slices.Clone(names)
	for _, name := range slices.Concat(r.Stream, r.Exclude, r.JobQueue) {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("--from has no stream %.300q; --dry-run without --stream lists its streams", name)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool {
		unselected := len(r.Stream) > 0 && !slices.Contains(r.Stream, name)
		return unselected || slices.Contains(r.Exclude, name)
	}), nil
}

// inspectStream reads a stream's settings on both sides and changes nothing.
func (r *run) inspectStream(ctx context.Context, name string) (*stream, error) {
	source, err := r.from.streamInfo(ctx, name)
	if err != nil {
		return nil, err
	}
	info := &source.info
	s := &stream{name: name, source: sourceOf(info), state: info.State, config: info.Config.Clone()}
	if bad := jsapi.DecodeStrict(source.config, new(jsapi.StreamConfig)); bad != nil {
		s.addNote("a setting is not copied: %s", bad.Description)
	}
	s.adaptConfig()
	s.origins = originsOf(s.config)
	switch {
	case s.config.IsJobQueue() || s.config.DeadLetterFor() != "" || s.config.HistoryFor() != "":
		s.addProblem(`job queues and their dead-letter and history streams are not imported; use "holdfast backup"`)
		return s, nil
	case slices.Contains(r.JobQueue, name):
		s.makeJobQueue()
	case s.config.Retention == jsapi.WorkQueuePolicy:
		s.addNote("it stays a plain work queue, without delays and dead letters; --job-queue %s makes it a job queue", name)
	}
	if err := r.inspectTarget(ctx, s); err != nil {
		return nil, err
	}
	if s.isImported() {
		s.notes = nil
		return s, nil
	}
	r.checkLeafnode(s)
	r.checkOrigins(s)
	s.checkConfig()
	consumers, err := r.from.listConsumers(ctx, name)
	for _, c := range consumers {
		r.inspectConsumer(s, c)
	}
	if err == nil && s.config.IsJobQueue() {
		err = r.inspectJobQueue(ctx, s)
	}
	return s, err
}

// adaptConfig removes the settings that Holdfast rejects and that do not affect the stored messages.
func (s *stream) adaptConfig() {
	cfg := s.config
	s.sealed, cfg.Sealed = cfg.Sealed, false
	if cfg.FirstSeq > max(s.state.FirstSeq, 1) { // set by an update, which has no effect
		cfg.FirstSeq = 0
	}
	if cfg.Placement != nil {
		cfg.Placement = nil
		s.addNote("placement is not copied, because Holdfast chooses the nodes that store a stream")
	}
}

// fileOverMemory is the largest amount by which a message counts more in a JetStream file stream than in a memory stream.
const fileOverMemory = 18

func (s *stream) checkConfig() {
	cfg := s.config
	if _, bad := jsapi.CheckStreamConfig(cfg, &jsapi.StreamEnv{}); bad != nil {
		s.addProblem("%s", bad.Description)
	}
	need := s.state.Bytes + fileOverMemory*s.state.Msgs
	if cfg.Storage == jsapi.MemoryStorage && cfg.MaxBytes > 0 && need > uint64(cfg.MaxBytes) && !s.exists {
		s.addProblem("its messages count as up to %d bytes in Holdfast; first create it there with that max_bytes", need)
	}
	if cfg.AllowSchedules {
		s.addNote("its schedules will fire on both sides until you delete it from the source")
	}
}

func (r *run) inspectTarget(ctx context.Context, s *stream) error {
	status, err := callAPI[jsapi.ImportResponse](ctx, r.to, r.to.apiSubject(jsapi.VerbStreamImport, s.name), nil)
	switch {
	case jsapi.IsCode(err, jsapi.CodeStreamNotFound):
		return nil
	case jsapi.IsCode(err, jsapi.CodeBadRequest), jsapi.IsCode(err, jsapi.CodeStreamInvalidConfig):
		s.addProblem("it exists on the target, where %s", status.Error.Description)
	case err != nil:
		return err
	}
	s.exists, s.earlier = true, status.Import
	switch earlier := s.earlier; {
	case earlier == nil, earlier.Open() && r.Restart:
	case earlier.Source != s.source && earlier.Open():
		s.addProblem("the target has an unfinished copy of another stream of this name; --restart deletes it")
	case earlier.Source != s.source:
		s.addProblem("the target has a copy of another stream of this name; delete it there")
	case earlier.Done && earlier.LastSeq != s.state.LastSeq:
		s.addProblem("it was imported up to sequence %d, but the source is now at %d; "+
			"delete it on the target to import it again", earlier.LastSeq, s.state.LastSeq)
	}
	target, err := r.to.streamInfo(ctx, s.name)
	if err == nil {
		s.compareKind(&target.info.Config)
	}
	return err
}

// compareKind checks that a stream on the target is a job queue if and only if one is wanted, and then its settings.
func (s *stream) compareKind(has *jsapi.StreamConfig) {
	switch {
	case s.config.IsJobQueue() && !has.IsJobQueue():
		s.addProblem("it exists on the target as a plain stream, which cannot become a job queue; delete it there")
	case s.isImported():
	case has.IsJobQueue() && !s.config.IsJobQueue():
		s.addProblem("it exists on the target as a job queue; add --job-queue %s, or delete it there", s.name)
	default:
		s.compareConfig(has)
	}
}

// compareConfig checks the settings of a stream that exists on the target. They are kept, also by --restart.
func (s *stream) compareConfig(has *jsapi.StreamConfig) {
	has.Sealed = false
	s.origins.restoreInto(has) // an unfinished copy lacks them
	want, bad := jsapi.CheckStreamConfig(s.config, &jsapi.StreamEnv{})
	switch {
	case bad != nil: // checkConfig reports it
	case has.Retention != want.Retention:
		s.addProblem("it exists on the target with another retention; delete it there")
	case !jsapi.StreamConfigEqual(has, want):
		s.addNote("it exists on the target with other settings, which are kept")
		if !slices.Equal(has.Subjects, want.Subjects) {
			s.addNote("its subjects are %s on the target and %s on the source",
				strings.Join(has.Subjects, ", "), strings.Join(want.Subjects, ", "))
		}
		s.config = has
	}
}

// printPlan prints what the run will do with a stream.
func (r *run) printPlan(s *stream) {
	action := ""
	switch {
	case len(s.problems) > 0:
		action = "; cannot be imported"
	case s.isImported():
		r.printLine("%s: already imported", s.name)
		return
	case s.earlier != nil && r.Restart:
		action = "; starts again"
	case s.earlier != nil:
		action = fmt.Sprintf("; resumes after sequence %d", s.earlier.LastSeq)
	}
	r.printLine("%s: %s, %s, %s%s", s.name, natsclient.Count(s.state.Msgs, "message"), humanize.IBytes(s.state.Bytes),
		natsclient.Count(uint64(len(s.consumers)), "consumer"), action)
	for _, text := range s.problems {
		r.printLine("  unsupported: %s", text)
	}
	for _, text := range s.notes {
		r.printLine("  note: %s", text)
	}
}
