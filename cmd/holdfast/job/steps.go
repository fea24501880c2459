package job

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// shownValue is how many characters of a checkpoint, step or signal are shown. --json has all of them.
const shownValue = 500

// describeSteps writes the rows of a job's checkpoint and signals.
func describeSteps(job *jsapi.JobInfo, row func(name, value string)) {
	withValue := func(text, value string) string {
		if value == "" {
			return text
		}
		return text + ": " + natsclient.Clip(value, shownValue)
	}
	steps := jobclient.DecodeSteps(job)
	for _, step := range steps {
		row("Step", withValue(step.Name+" ("+step.Status+")", step.Value))
	}
	if steps == nil {
		row("Checkpoint", natsclient.Clip(string(job.Checkpoint), shownValue))
	}
	if job.CheckpointTruncated {
		row("Checkpoint truncated", "yes; the record had no space for all of it")
	}
	for _, signal := range job.Signals {
		if signal.Omitted {
			signal.Name += " (its value is too large to show)"
		}
		row("Signal", withValue(signal.Name, string(signal.Value)))
	}
}

func (q *queue) describeSignalWait(job *jsapi.JobInfo) string {
	limit := "without a timeout"
	if !job.Forever {
		limit = "and times out " + natsclient.Relative(job.Due, q.now().Add(-job.ClockOffset))
	}
	seq := strconv.FormatUint(job.Seq, 10)
	return fmt.Sprintf("It waits for the signal %s, %s. To send it: %s", job.WaitingForSignal, limit,
		q.CommandLine("holdfast", "job", "signal", q.name, seq, job.WaitingForSignal, "--by-seq"))
}

func redrivenFrom(job *jsapi.JobInfo) string {
	var seqs []string
	for _, seq := range job.RedrivenFrom {
		seqs = append(seqs, strconv.FormatUint(seq, 10))
	}
	return strings.Join(seqs, ", ")
}
