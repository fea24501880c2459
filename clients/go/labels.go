package holdfast

import (
	"encoding/json"
	"maps"
	"strings"
)

const (
	hdrLabels = "Holdfast-Labels"

	maxLabels     = 4
	maxLabelName  = 32
	maxLabelValue = 255
)

// Labels are up to four names with values, by which a [Filter] and a [LimitHandle] find a job. As an [Option], they add to
// those of earlier options and of the job's parent. A name has up to 32 ASCII letters, digits, "_", "-" and ".", and a value
// has 1 to 255 bytes.
type Labels map[string]string

func (l Labels) apply(job *Request) {
	if len(l) == 0 {
		return
	}
	all := l.over(parseLabels(job.Header(hdrLabels)))
	if err := all.validate(); err != nil {
		job.err = err
	}
	job.SetHeader(hdrLabels, toJSON(all))
}

// LabelsFor gives each job the [Labels] that a function returns for its arguments, for example each child of [MapWith].
// It cannot be a default of a task.
func LabelsFor[A any](labels func(args A) Labels) Option { return labelsFor[A](labels) }

type labelsFor[A any] func(args A) Labels

// apply is not called for a job whose arguments fit.
func (labelsFor[A]) apply(job *Request) {
	job.err = invalidf("LabelsFor is an option for single jobs, and its function must take their arguments")
}

// over returns l with those of the other labels whose names it lacks.
func (l Labels) over(others Labels) Labels {
	all := Labels{}
	maps.Copy(all, others)
	maps.Copy(all, l)
	return all
}

func (l Labels) validate() error {
	if len(l) > maxLabels {
		return invalidf("there are %d labels: use at most %d", len(l), maxLabels)
	}
	for name, value := range l {
		if err := checkShortName("label", name); err != nil {
			return err
		}
		if value == "" || len(value) > maxLabelValue || !isPrintable(value) {
			return invalidf("the value of the label %q must be 1 to %d bytes of UTF-8 without control characters, not %.64q",
				name, maxLabelValue, value)
		}
	}
	return nil
}

// checkShortName validates the name of a label or a limit.
func checkShortName(what, name string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-."
	if name == "" || len(name) > maxLabelName || strings.Trim(name, allowed) != "" {
		return invalidf(`the %s name %.64q is invalid: use 1 to %d ASCII letters, digits, "_", "-" and "."`,
			what, name, maxLabelName)
	}
	return nil
}

// parseLabels returns nil unless the header's value is a JSON object of strings.
func parseLabels(header string) (labels Labels) {
	if header == "" || json.Unmarshal([]byte(header), &labels) != nil {
		return nil
	}
	return labels
}

// Labels returns those of the job's enqueue, and for a child also those of its parent.
func (j *Job) Labels() Labels { return parseLabels(j.Header(hdrLabels)) }
