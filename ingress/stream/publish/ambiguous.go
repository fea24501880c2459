package publish

import (
	"bytes"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// checkAmbiguity rejects a client's job or schedule that has an ambiguous duration or pattern. A schedule may keep the
// values of the one that it replaces, because workers declare their schedules again at every start.
func (o *Op) checkAmbiguity(s *plan.Stream) *jsapi.Error {
	declares := len(o.parsed.Schedule) > 0
	if o.target.jobs == nil || (!declares && !hasValueEndingInM(o.header)) ||
		string(jobs.HeaderValue(o.header, jsapi.HdrKeepMeaning)) == "true" {
		return nil
	}
	var stored []byte
	if declares {
		if old := lastMessage(s, o.subject); old != nil {
			stored = old.Header
		}
	}
	for _, name := range append(jsapi.DurationHeaders(), jsapi.HdrSchedule) {
		value := jobs.HeaderValue(o.header, name)
		if bytes.Equal(value, jobs.HeaderValue(stored, name)) {
			continue
		}
		if err := schedule.CheckHeader(name, string(value)); err != nil {
			return jsapi.WithText(jsapi.CodeBadRequest, err.Error())
		}
	}
	return nil
}

// hasValueEndingInM spares most publishes the search for each header that has a duration.
func hasValueEndingInM(header []byte) bool {
	for {
		_, header, _ = bytes.Cut(header, []byte("M"))
		if len(header) == 0 {
			return false
		}
		if strings.IndexByte("\r, \t", header[0]) >= 0 {
			return true
		}
	}
}
