package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// Validate checks the flags. The parser calls it, and reports its error as wrong usage.
func (o *Options) Validate() error {
	return cmp.Or(o.Source.Check("--from-"), o.Target.Check("--to-"))
}

// run is one execution of the command.
type run struct {
	*Options
	from, to       *server
	stdout, stderr io.Writer
	sourceStreams  []string // all of the account, selected or not
	copied         uint64   // messages
}

// Import runs the command until it is done or ctx ends. Results go to stdout and progress to stderr.
func Import(ctx context.Context, o *Options, stdout, stderr io.Writer) error {
	r := &run{Options: o, stdout: stdout, stderr: stderr}
	if err := r.connectAndRun(ctx); err != nil {
		return errors.New(natsclient.Printable(err.Error()))
	}
	return nil
}

func (r *run) printLine(format string, args ...any) { natsclient.Line(r.stdout, format, args...) }

func (r *run) connectAndRun(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.from, err = r.connectServer("--from", r.From, &r.Source, cancel)
	if err != nil {
		return err
	}
	defer r.from.nc.Close()
	r.to, err = r.connectServer("--to", r.To, &r.Target, cancel)
	if err != nil {
		return err
	}
	defer r.to.nc.Close()
	r.to.fitsReplies = true
	streams, err := r.inspectAll(ctx)
	if err != nil {
		return err
	}
	if r.DryRun {
		r.printLine("Dry run: nothing is unsupported, and nothing was changed.")
		return nil
	}
	return r.importAll(ctx, slices.DeleteFunc(streams, (*stream).isImported))
}

func (r *run) connectServer(flag, url string, flags *natsclient.Flags, fail func(error)) (*server, error) {
	if strings.TrimSpace(url) == "" { // the library would take its default
		return nil, fmt.Errorf("%s is empty; give a URL such as nats://HOST:4222", flag)
	}
	nc, err := flags.Connect(&natsclient.Dial{
		URL: url, Name: "holdfast import", Timeout: r.Timeout, Prefix: flag + "-", IfDown: "check " + flag,
		OnError: func(err error) { fail(fmt.Errorf("%s: %w", flag, err)) },
	})
	if err != nil {
		return nil, err
	}
	return &server{nc: nc, flag: flag, domain: flags.Domain, timeout: r.Timeout}, nil
}

// inspectAll describes the selected streams, and fails if one of them cannot be imported.
func (r *run) inspectAll(ctx context.Context) (streams []*stream, err error) {
	if err := r.checkServers(ctx); err != nil {
		return nil, err
	}
	names, err := r.selectedStreams(ctx)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, errors.New("--from has no stream to import; check its account and --from-js-domain")
	}
	if from, to := r.from.nc.MaxPayload(), r.to.nc.MaxPayload(); from > to {
		r.printLine("note: max_payload is %d on the source and %d on the target; a larger message stops the import",
			from, to)
	}
	for _, name := range r.JobQueue {
		if !slices.Contains(names, name) {
			r.printLine("note: --job-queue %s has no effect, because --stream or --exclude leaves that stream out", name)
		}
	}
	var rejected []string
	for _, name := range names {
		s, err := r.inspectStream(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("stream %s: %w", name, err)
		}
		r.printPlan(s)
		streams = append(streams, s)
		if len(s.problems) > 0 {
			rejected = append(rejected, name)
		}
	}
	if len(rejected) > 0 {
		return nil, fmt.Errorf("%s cannot be imported, and nothing was changed; to import the others, add --exclude %s",
			natsclient.Count(uint64(len(rejected)), "stream"), strings.Join(rejected, ","))
	}
	return streams, nil
}

func (r *run) importAll(ctx context.Context, streams []*stream) error {
	began, differing := time.Now(), make(map[string]bool)
	if err := forEachStream(ctx, streams, r.copyMessages); err != nil {
		return err
	}
	for _, check := range []func(context.Context, *stream) (string, error){r.verifyCopy, r.copyAndVerifyConsumers} {
		err := forEachStream(ctx, streams, func(ctx context.Context, s *stream) error {
			difference, err := check(ctx, s)
			if difference != "" && !differing[s.name] {
				differing[s.name] = true
				r.printLine("%s: %s", s.name, difference)
			}
			return err
		})
		if err != nil {
			return err
		}
		if len(differing) > 0 && !r.AllowChanges {
			return fmt.Errorf("the verification of %s failed, so no import was finished",
				natsclient.Count(uint64(len(differing)), "stream"))
		}
	}
	if err := forEachStream(ctx, streams, r.finishImport); err != nil {
		return err
	}
	verdict := "the counts are verified"
	if len(differing) > 0 {
		verdict = "the verification failed, so the copy is not complete (--allow-changes)"
	}
	r.printLine("Imported %s; %s. This run copied %s in %s.", natsclient.Count(uint64(len(streams)), "stream"), verdict,
		natsclient.Count(r.copied, "message"), time.Since(began).Round(100*time.Millisecond))
	return nil
}

// forEachStream calls f for each stream in turn, and stops at the first error.
func forEachStream(ctx context.Context, streams []*stream, f func(context.Context, *stream) error) error {
	for _, s := range streams {
		if err := f(ctx, s); err != nil {
			return fmt.Errorf("stream %s: %w; run the command again to resume", s.name, err)
		}
	}
	return nil
}
