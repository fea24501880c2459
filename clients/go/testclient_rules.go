package holdfast

import (
	"bytes"
	"cmp"
	"fmt"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// The limits of a server with default settings. The shared suite compares the checks in this file with the server's.
const (
	testMaxHeaders  = 64_511
	testMaxValue    = 4 << 20  // of arguments, a step, a signal, a message, an answer or a result
	testMaxEscaped  = 11 << 19 // of arguments with their backslashes
	testMaxEntries  = 10_000
	testMaxJournal  = 32 << 20
	testMaxSignals  = 5000
	testSignalBytes = testMaxValue + 256<<10
	testMailBytes   = 17 << 20
	testMaxMessages = 1000
)

func isBadName(name string) bool { return name == "" || len(name) > maxName }

func isDurationFrom(text string, least time.Duration) bool {
	return duration.Check(text) == nil && parseDuration(text) >= least && parseDuration(text) <= wire.MaxDelay
}

// checkHeader reports whether the server accepts a header, and describes the values that it accepts.
//
//nolint:cyclop // one case per header
func checkHeader(h header) (ok bool, accepts string) {
	switch name := textproto.CanonicalMIMEHeaderKey(h.name); name {
	case hdrDelay, hdrMaxDelay:
		return isDurationFrom(h.value, 0), "a duration from 0s to 8784h"
	case hdrDeliverAt:
		at, err := time.Parse(time.RFC3339, h.value)
		return err == nil && time.Until(at) <= wire.MaxDelay, "a time at most 366 days ahead"
	case hdrTimeout:
		return isDurationFrom(h.value, time.Second), "a duration from 1s to 8784h"
	case hdrBackoff:
		base, longest, _ := strings.Cut(h.value, ",")
		return isDurationFrom(base, 0) && isDurationFrom(cmp.Or(longest, base), parseDuration(base)),
			"a duration from 0s to 8784h, and a longest wait that is not shorter"
	case hdrPriority:
		return len(h.value) == 1 && h.value >= "0" && h.value <= "9", "a number from 0 to 9"
	case hdrMaxAttempts:
		count, _ := strconv.Atoi(h.value)
		return count >= 1 && count <= 10_000, "a number from 1 to 10000"
	case hdrBatch, hdrAfter:
		names, most := splitNames(h.value), map[string]int{hdrBatch: 4, hdrAfter: 16}[name]
		return len(names) <= most && !slices.ContainsFunc(names, isBadName),
			fmt.Sprintf("up to %d batch names of 1 to 255 bytes", most)
	case hdrID, hdrKey, hdrUnique, hdrTenant:
		return !isBadName(h.value), "a name of 1 to 255 bytes"
	case hdrLabels:
		labels := parseLabels(h.value)
		return labels != nil && labels.validate() == nil, "a JSON object of up to four labels"
	case "Nats-Ttl":
		return h.value == "never" || parseDuration(h.value) >= time.Second, "a duration of at least 1s"
	case hdrReplace, hdrReuseID, hdrOnFailure, hdrParent, hdrPosition, hdrEmpty, "Holdfast-Ack":
		return true, ""
	default:
		return !strings.HasPrefix(name, "Holdfast-"), "another prefix for this unknown header"
	}
}

// checkJobHeaders validates a job's headers by the server's rules that do not depend on the queue's content.
func checkJobHeaders(all headers) error {
	needs := map[string]string{hdrReuseID: hdrID, hdrOnFailure: hdrAfter}
	for _, h := range all {
		if ok, accepts := checkHeader(h); !ok {
			return rejectedf("invalid %s %.64q: use %s", h.name, h.value, accepts)
		}
		if other := needs[h.name]; other != "" && all.get(other) == "" {
			return rejectedf("%s needs %s: add that, or remove the header", h.name, other)
		}
	}
	at, _ := time.Parse(time.RFC3339, all.get(hdrDeliverAt))
	if ttl := parseDuration(all.get(hdrTTL)); ttl > 0 && max(time.Until(at), parseDuration(all.get(hdrDelay))) >= ttl {
		return rejectedf("the job would expire first: use a delay below its %s of %v", hdrTTL, ttl)
	}
	return nil
}

func checkJobSize(job *Request) error {
	switch size := len(job.headers.appendLines(nil)); {
	case len(job.Args)-bytes.Count(job.Args, []byte(`\`)) > testMaxValue, len(job.Args) > testMaxEscaped:
		return rejectedf("the arguments have %d bytes, and half of max_payload is %d; store large data elsewhere",
			len(job.Args), testMaxValue)
	case size > testMaxHeaders:
		return rejectedf("the headers have %d bytes: use at most %d", size, testMaxHeaders)
	}
	return nil
}

// batchRules has an entry for each batch that exists. It is true once a job waits for the batch, which closes it.
type batchRules map[batchName]bool

// isContinuedBy reports whether a job joins or awaits a batch that has begun.
func (closed batchRules) isContinuedBy(job *memoryJob) bool {
	batches := slices.Concat(splitNames(job.headers.get(hdrBatch)), job.awaitedBatches)
	return slices.ContainsFunc(batches, func(batch string) bool {
		_, known := closed[batchName{job.queue, job.Tenant, batch}]
		return known
	})
}

// admit records the batches of a job, or rejects it.
func (closed batchRules) admit(job *memoryJob) error {
	key := func(batch string) batchName { return batchName{job.queue, job.Tenant, batch} }
	joins := splitNames(job.headers.get(hdrBatch))
	for _, batch := range joins {
		if closed[key(batch)] && job.headers.get(hdrParent) == "" {
			return rejectedf("batch %q is closed, because a job has waited for it: use new names for each run", batch)
		}
	}
	for _, batch := range job.awaitedBatches {
		if slices.Contains(joins, batch) {
			return rejectedf("the job would wait for its own batch %q: use two names", batch)
		}
		if _, known := closed[key(batch)]; !known && !slices.Contains(splitNames(job.headers.get(hdrEmpty)), batch) {
			return rejectedf("%s names the unknown batch %q: publish its members first, in the same queue and tenant",
				hdrAfter, batch)
		}
	}
	for _, batch := range slices.Concat(joins, job.awaitedBatches) {
		closed[key(batch)] = closed[key(batch)] || slices.Contains(job.awaitedBatches, batch)
	}
	return nil
}

// checkInputSize rejects a signal or message that the job has no space for.
func (w *memoryWorkflow) checkInputSize(request *apiRequest) error {
	kind, most, freeBytes := eventSignal, testMaxSignals, testSignalBytes
	if request.Topic != "" {
		kind, most, freeBytes = eventMessage, testMaxMessages, testMailBytes
	}
	count := 0
	for _, e := range w.inbox {
		if e.Type == kind && e.Name != request.Name {
			count++
			freeBytes -= len(e.Value)
		}
	}
	if len(request.Value) > min(testMaxValue, freeBytes) || count >= most {
		return rejectedf("a job holds %d %ss of up to 4 MiB, and few that large; send fewer or smaller ones", most, kind)
	}
	return nil
}

// checkReplySize returns the answer to a reply that saves too much, or "".
func (r *memoryRun) checkReplySize(sent *loop.Reply) string {
	w := r.stored
	hasResult := strings.HasPrefix(sent.Body, "+ACK ") || strings.HasPrefix(sent.Body, "+DONE ")
	if hasResult && len(ackedResult(sent.Body)) > testMaxValue {
		return loop.AnswerTooLarge
	}
	text, ok := strings.CutPrefix(sent.Body, "+JOURNAL ")
	if !ok {
		return ""
	}
	lines, size := strings.Split(text, "\n"), 0
	options, _ := decode[appendOptions]([]byte(lines[0]))
	entries := lines[1 : 1+options.Count]
	for _, line := range entries {
		entry := parseEntry(line)
		if len(entry.value) > testMaxValue {
			return loop.AnswerTooLarge + ": a value holds 4 MiB; store large values elsewhere, and return a reference"
		}
		if answer := w.checkAsk(&entry, &options); answer != "" {
			return answer
		}
	}
	for _, line := range w.lines {
		size += len(line)
	}
	if size+len(text) > testMaxJournal || len(w.lines)+len(entries) > testMaxEntries {
		return loop.AnswerTooLarge + ": a journal holds 32 MiB and 10,000 entries; call Restart in long loops"
	}
	return ""
}
