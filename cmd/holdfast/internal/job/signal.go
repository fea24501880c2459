package job

import (
	"context"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run stores a signal. Repeating it with the same value is harmless.
func (c *signalCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		before, err := q.find(ctx, string(c.Job), &c.Lookup)
		if err != nil {
			return err
		}
		job, err := q.request(ctx, jsapi.VerbJobSignal, jsapi.JobSignalRequest{
			JobRef: jsapi.JobRef{Seq: before.Seq, Follow: true}, Name: string(c.Name), Value: []byte(c.Value.Text),
		})
		if err != nil {
			return err
		}
		for _, stored := range job.Signals {
			if stored.Name == string(c.Name) && string(stored.Value) != c.Value.Text {
				return fmt.Errorf("job %d already has the signal %q, and keeps its value %.80q",
					job.Seq, c.Name, stored.Value)
			}
		}
		return q.Print(job, func(w io.Writer) {
			natsclient.Line(w, "Job %d has the signal %s. It is %s: %s.", job.Seq, string(c.Name), string(job.State),
				summarize(job, q.now()))
		})
	})
}
