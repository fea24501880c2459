package queue

import (
	"io"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// plainStream is the output of info for a stream that is not a job queue.
type plainStream struct {
	*jsapi.StreamNotes
	Name     string              `json:"name"`
	JobQueue bool                `json:"job_queue"` // always false
	Subjects []string            `json:"subjects"`
	Stored   uint64              `json:"stored"`
	Bytes    uint64              `json:"bytes"`
	Config   *jsapi.StreamConfig `json:"config"`
}

func (c *client) printPlainStream(info *jsapi.StreamInfo) error {
	s := plainStream{
		Name: info.Config.Name, Subjects: info.Config.Subjects, Stored: info.State.Msgs, Bytes: info.State.Bytes,
		StreamNotes: info.Holdfast, Config: &info.Config,
	}
	return c.Print(s, func(w io.Writer) {
		line(w, "Stream\t%s is not a job queue, and an existing stream cannot become one", s.Name)
		line(w, "Subjects\t%s", strings.Join(s.Subjects, ", "))
		line(w, "Stored\t%s, %s", count(s.Stored, "message"), humanize.IBytes(s.Bytes))
		line(w, "Job headers\tstored but ignored: no delays, priorities, keys, unique names or tenants")
		line(w, "Dead letters\tnone are kept")
		for _, warning := range orZero(info.Holdfast).Warnings {
			line(w, "Warning\t%s", warning)
		}
		line(w, "\nShow the rest with: %s", c.CommandLine("nats", "stream", "info", s.Name))
		if info.Config.Retention == jsapi.WorkQueuePolicy {
			line(w, `"holdfast import --job-queue" copies a JetStream work queue into a new job queue.`)
		}
	})
}
