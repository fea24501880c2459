package jobs

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// batchScope keeps the names of batches apart from all others.
const batchScope = ","

// Batch names a batch. Text is the name as the publisher wrote it, and Name its hash, which includes the tenant.
type Batch struct {
	Name Name
	Text string
}

// Links are the batches that a job joins and waits for.
type Links struct {
	Batches, After []Batch
	RunOnFailure   bool
	// Empty are the batches of After that have no members.
	Empty []Batch
	// Parent is nil unless a running job has published this one.
	Parent *Lease
	// Position is the job's place in the first of its Batches, if it is Positioned.
	Position   uint64
	Positioned bool
}

// BatchName returns the Name of a batch of a tenant, which may be empty.
func BatchName(tenant, batch string) Name {
	return hashName(TenantName(tenant), batchScope, []byte(batch))
}

// BatchTexts returns the names of batches as they were written.
func BatchTexts(batches []Batch) (texts []string) {
	for _, b := range batches {
		texts = append(texts, b.Text)
	}
	return texts
}

// ValidBatchName reports whether text can name a batch.
func ValidBatchName(text string) bool {
	return text != "" && len(text) <= maxNameLen && utf8.ValidString(text) &&
		!strings.ContainsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) || unicode.IsControl(r) })
}

// SplitBatches returns the distinct names in a list, or nil if one is invalid or the list has more than limit.
func SplitBatches(list []byte, limit int) (texts []string) {
	if len(list) == 0 || bytes.Count(list, []byte(",")) >= limit {
		return nil
	}
	for text := range strings.SplitSeq(string(list), ",") {
		if !ValidBatchName(text) {
			return nil
		}
		if !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}
	return texts
}

// Batches returns the batches with these names in the job's tenant.
func (j *Job) Batches(texts []string) (batches []Batch) {
	for _, text := range texts {
		batches = append(batches, Batch{Name: hashName(j.Tenant, batchScope, []byte(text)), Text: text})
	}
	return batches
}

// A LinkReader reads the links of jobs. It keeps its last result, because the members of a batch tend to come together.
type LinkReader struct {
	Rules Rules

	tenant, batch, after, empty, parent string
	last                                Links
}

// Read returns the links of a job or its dead letter. The caller must not change their slices. If the header is invalid,
// because the job was rejected, Read returns the names that the publisher probably meant.
func (r *LinkReader) Read(subject string, header []byte) Links {
	var h headers
	h.parse(header)
	if !h.hasLinks() {
		return Links{}
	}
	tenant := r.Rules.tenantOf(subject, &h)
	if string(tenant) != r.tenant || string(h.batch) != r.batch || string(h.after) != r.after ||
		string(h.empty) != r.empty || string(h.parent) != r.parent {
		r.empty, r.parent = string(h.empty), string(h.parent)
		r.batch, r.after = string(h.batch), string(h.after)
		r.tenant = string(tenant)
		job := r.Rules.jobOf(subject, &h, 0)
		r.last = Links{
			Batches: job.Batches(lenientBatchNames(h.batch)), After: job.Batches(lenientBatchNames(h.after)),
			Empty: job.Batches(lenientBatchNames(h.empty)), Parent: h.parseParent(job.Tenant),
		}
	}
	position, placed := h.parsePosition()
	r.last.Position, r.last.Positioned = position, placed && r.last.Batches != nil
	r.last.RunOnFailure = string(h.onFailure) == jsapi.OnFailureRun
	return r.last
}

func lenientBatchNames(list []byte) (texts []string) {
	for text := range strings.FieldsFuncSeq(string(list), func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		if len(texts) < jsapi.MaxJobAfter && ValidBatchName(text) && !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}
	return texts
}

// RecordLinks returns the batches in the record of a job.
func RecordLinks(info *jsapi.JobInfo) Links {
	named := func(texts []string) (batches []Batch) {
		for _, text := range texts {
			batches = append(batches, Batch{Name: BatchName(info.Tenant, text), Text: text})
		}
		return batches
	}
	links := Links{Batches: named(info.Batches), After: named(info.After)}
	if info.Position != nil {
		links.Position, links.Positioned = *info.Position, true
	}
	return links
}

// Identities returns the hashes by which a repeated publish is recognized, strongest first: of its position, its
// Holdfast-Id and its Nats-Msg-Id if it has them, and of its subject, unique name and payload.
func Identities(m *record.Message) (all []uint64) {
	add := func(scope string, text []byte) {
		name := hashName(Name{}, scope, text)
		all = append(all, binary.BigEndian.Uint64(name[:]))
	}
	var h headers
	h.parse(m.Header)
	if position, ok := h.parsePosition(); ok {
		first, _, _ := bytes.Cut(h.batch, []byte(","))
		add(jsapi.HdrJobPosition, append(binary.AppendUvarint(nil, position), first...))
	}
	if h.id != nil && len(h.id) <= maxNameLen {
		add(jsapi.HdrJobID, h.id)
	}
	if id, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID); len(id) > 0 {
		add(jsapi.HdrMsgID, id)
	}
	add(m.Subject+" "+string(h.unique), m.Payload)
	return all
}

func (h *headers) hasLinks() bool           { return h.batch != nil || h.after != nil || h.parent != nil }
func (h *headers) delaysForever() bool      { return string(h.delay) == jsapi.DelayForever }
func (h *headers) batchNames() []string     { return SplitBatches(h.batch, jsapi.MaxJobBatches) }
func (h *headers) awaitedBatches() []string { return SplitBatches(h.after, jsapi.MaxJobAfter) }

// checkLinks validates the headers for batches, as far as that is possible without the queue's state.
func (r Rules) checkLinks(h *headers) string {
	var name string
	switch {
	case h.batch != nil:
		name = jsapi.HdrJobBatch
	case h.after != nil:
		name = jsapi.HdrJobAfter
	case h.onFailure != nil:
		name = jsapi.HdrJobOnFailure
	case h.delaysForever():
		name = jsapi.HdrJobDelay + ": " + jsapi.DelayForever
	default:
		return ""
	}
	switch {
	case h.onFailure != nil && h.after == nil:
		return jsapi.HdrJobOnFailure + " has no effect without " + jsapi.HdrJobAfter + ": add that, or remove the header"
	case !h.hasLinks():
		return ""
	case !r.History:
		return name + " needs a queue with history: set the queue's metadata " + jsapi.MetaHistory + ", or remove the header"
	case len(h.schedule) > 0:
		return name + " cannot be combined with " + jsapi.HdrSchedule + ", because each run needs new batches: " +
			"have the scheduled job publish the workflow"
	}
	return h.checkBatchNames()
}

func (h *headers) checkBatchNames() string {
	const invalid = "invalid %s %.64q: use up to %d %s"
	batches, after := h.batchNames(), h.awaitedBatches()
	switch {
	case h.batch != nil && batches == nil:
		return fmt.Sprintf(invalid, jsapi.HdrJobBatch, h.batch, jsapi.MaxJobBatches,
			jsapi.JobHeaderAccepts(jsapi.HdrJobBatch))
	case h.after != nil && after == nil:
		return fmt.Sprintf(invalid, jsapi.HdrJobAfter, h.after, jsapi.MaxJobAfter, jsapi.JobHeaderAccepts(jsapi.HdrJobAfter))
	case h.onFailure != nil && string(h.onFailure) != jsapi.OnFailureDie && string(h.onFailure) != jsapi.OnFailureRun:
		return fmt.Sprintf("invalid %s %.64q: use %s", jsapi.HdrJobOnFailure, h.onFailure,
			jsapi.JobHeaderAccepts(jsapi.HdrJobOnFailure))
	}
	for _, text := range after {
		if slices.Contains(batches, text) {
			return fmt.Sprintf("the job would wait for its own batch %q: remove it from %s or %s",
				text, jsapi.HdrJobBatch, jsapi.HdrJobAfter)
		}
	}
	return ""
}
