package publish

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// natsHeaders are the JetStream headers that change what a publish to a job queue does.
func natsHeaders() []string {
	return []string{
		jsapi.HdrMsgID, jsapi.HdrExpectedStream, jsapi.HdrExpectedLastSeq, jsapi.HdrExpectedLastSubjectSeq,
		jsapi.HdrExpectedLastSubject, jsapi.HdrExpectedLastMsgID, jsapi.HdrRollup, jsapi.HdrTTL,
		jsapi.HdrSchedule, jsapi.HdrScheduleTarget, jsapi.HdrScheduleTimeZone, jsapi.HdrScheduleTTL, jsapi.HdrScheduleRollup,
		jsapi.HdrScheduleSource, jsapi.HdrScheduler, jsapi.HdrScheduleNext, hdrScheduleFirst,
		jsapi.HdrBatchID, jsapi.HdrBatchSeq, jsapi.HdrBatchCommit,
	}
}

// prepareJobHeaderBlock rejects a client's publish to a job queue if workers would misread its header block, and removes the
// headers that the client has copied from a delivery. Firings and redrives are not checked, because every delivery's
// header block is made readable.
func (o *Op) prepareJobHeaderBlock() *jsapi.Error {
	if o.target.jobs == nil {
		return nil
	}
	if err := jobs.CheckHeader(o.header, o.payload); err != nil {
		return err
	}
	if err := o.cutMessage(); err != nil {
		return err
	}
	o.header = o.target.jobs.rules.WithoutCopiedNames(o.subject, o.header)
	return o.checkAndRemoveNoTenant()
}

// checkSpelling rejects a client's publish to a job queue if JetStream's exact matching would ignore one of its Nats-
// headers. Firings and redrives are not checked: an earlier release may have stored their headers.
func (o *Op) checkSpelling() *jsapi.Error {
	const prefix = "nats"
	_, lines, _ := bytes.Cut(o.header, []byte("\n"))
	for line := range bytes.Lines(lines) {
		if len(line) < len(prefix) || !bytes.EqualFold(line[:len(prefix)], []byte(prefix)) {
			continue
		}
		name, _, _ := bytes.Cut(line, []byte(":"))
		if slices.ContainsFunc(natsHeaders(), func(known string) bool { return known == string(name) }) {
			continue
		}
		if problem := describeMisspelling(string(name), o.header); problem != "" {
			return jsapi.WithText(jsapi.CodeBadRequest, problem)
		}
	}
	if len(o.parsed.ScheduleTarget) > 0 && len(o.parsed.Schedule)+len(o.parsed.Scheduler) == 0 {
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"%s has no effect without %s: add a pattern, or remove the header", jsapi.HdrScheduleTarget, jsapi.HdrSchedule))
	}
	return nil
}

// describeMisspelling describes the problem with a header name that is not one of natsHeaders, or returns "" if it has none.
func describeMisspelling(name string, header []byte) string {
	for _, known := range natsHeaders() {
		if !sameLetters(name, known) {
			continue
		}
		if _, both := jsapi.HeaderGet(header, known); both {
			return ""
		}
		return fmt.Sprintf("header %.64q would be ignored: spell it exactly %s", name, known)
	}
	const prefix = jsapi.HdrSchedule + "-"
	if len(name) > len(prefix) && strings.EqualFold(name[:len(prefix)], prefix) {
		return fmt.Sprintf("unknown header %.64q: a schedule accepts %s, %s, %s, %s and %s", name, jsapi.HdrScheduleTarget,
			jsapi.HdrScheduleTimeZone, jsapi.HdrScheduleTTL, jsapi.HdrScheduleSource, jsapi.HdrScheduleRollup)
	}
	return ""
}

// sameLetters reports whether two names differ only in case and separators.
func sameLetters(a, b string) bool {
	const separators = "-_. "
	for {
		a, b = strings.TrimLeft(a, separators), strings.TrimLeft(b, separators)
		if a == "" || b == "" || !strings.EqualFold(a[:1], b[:1]) {
			return a == b
		}
		a, b = a[1:], b[1:]
	}
}

// HasUnknownHeader reports whether the message has a header with Holdfast's prefix that has no effect.
func (o *Op) HasUnknownHeader() bool { return o.parsed.UnknownHoldfast && o.target.jobs == nil }
