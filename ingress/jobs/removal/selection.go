package removal

import (
	"bytes"
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// SetSelection records a selection, which may be nil. The values of its labels are data of jobs, which may be erased before
// the removal expires, so it keeps only their hash.
func (r *Removal) SetSelection(s *jsapi.JobSelection) {
	if s == nil {
		return
	}
	r.Selection = new(*s)
	r.Selection.Labels = ""
	if s.Labels != "" {
		r.LabelNames = slices.Sorted(maps.Keys(maps.Collect(s.Labels.All())))
		r.LabelHash = r.hashValues(s.Labels)
	}
}

func (r *Removal) hashValues(labels jsapi.Labels) []byte {
	var values []byte
	for _, name := range r.LabelNames {
		values = codec.AppendField(values, labels.Get(name))
	}
	sum := sha256.Sum256(values)
	return sum[:]
}

// SelectsLabels reports whether a job with these labels has all those of the selection.
func (r *Removal) SelectsLabels(labels jsapi.Labels) bool {
	return len(r.LabelNames) == 0 || bytes.Equal(r.hashValues(labels), r.LabelHash)
}

// SelectsAll reports whether the selection is the whole queue.
func (r *Removal) SelectsAll() bool {
	s := r.Selection
	return s != nil && len(r.LabelNames) == 0 && (*s == jsapi.JobSelection{} || *s == jsapi.JobSelection{Filter: ">"})
}
