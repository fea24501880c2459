package history

import (
	"iter"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// recentRecords is how many of the newest records RecentlyDone reads at most.
const recentRecords = 64

// RecentlyDone yields those of the newest records whose jobs a worker has finished, newest first.
func (q *Queue) RecentlyDone() iter.Seq[*jsapi.JobInfo] {
	return func(yield func(*jsapi.JobInfo) bool) {
		s := q.Plan()
		if s == nil {
			return
		}
		last, read := s.State().LastSeq, 0
		for seq := last; seq > last-min(last, recentRecords) && read < plan.StepBytes; seq-- {
			m := s.Planned(seq)
			if m == nil || !strings.HasPrefix(m.Subject, string(jsapi.JobDone)) {
				continue
			}
			read += len(m.Payload)
			if info := decodeRecord(m); info != nil && info.ByHand == "" && !yield(info) {
				return
			}
		}
	}
}
