package work

import (
	"bufio"
	"context"
	"io"
	"math"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxLogLine is the longest line of worker.Job.Log.
const maxLogLine = 8 << 10

// logError is readError for --log-stderr, which also passes each line to the job's log.
func (o *output) logError(r io.Reader) {
	lines := bufio.NewScanner(io.TeeReader(r, &o.stderr))
	lines.Split(splitLines(maskMargin))
	split := splitLines(maxLogLine)
	for lines.Scan() {
		for rest := append(o.secrets.mask(lines.Bytes()), '\n'); len(rest) > 0; {
			advance, line, _ := split(rest, true)
			o.job.Log(string(line))
			rest = rest[advance:]
		}
	}
}

// splitLines is like bufio.ScanLines, but splits a line that exceeds the limit between two characters.
func splitLines(limit int) bufio.SplitFunc {
	return func(data []byte, atEOF bool) (advance int, line []byte, err error) {
		advance, line, err = bufio.ScanLines(data, atEOF)
		endsInTime := advance > 0 && len(line) <= limit
		if endsInTime || len(data) <= limit {
			return advance, line, err
		}
		advance = limit
		for advance > limit-utf8.UTFMax && !utf8.RuneStart(data[advance]) {
			advance--
		}
		return advance, data[:advance], nil
	}
}

// warnIfNoLogs warns if the queue would ignore the lines of --log-stderr. It learns that from a request for the output of a
// job that does not exist.
func (r *runner) warnIfNoLogs(ctx context.Context, client *natsclient.Client, queue string) {
	err := client.IfPermitted(ctx, func(ctx context.Context) error {
		_, err := client.Jobs.ReadOutput(ctx, queue, jobclient.OutputRequest{Seq: math.MaxInt64})
		return err
	})
	if jsapi.IsCode(err, jsapi.CodeBadRequest) || jsapi.IsCode(err, jsapi.CodeInvalidJSON) {
		r.log("Warning: --log-stderr has no effect for now: %s", err.Error())
	}
}
