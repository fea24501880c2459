package labelindex

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Rows are the planned rows of a stream; see plan.JobRows.
type Rows interface {
	Put(key, value []byte)
	Delete(key []byte)
	DeleteRange(from, to []byte)
	Scan(from, to []byte, limit int, f func(key, value []byte)) (end []byte)
}

const tagSize = 8

// Tags are the tags of one job, one after another.
type Tags []byte

// TagsOf returns the tags of a job, or nil if it has no labels.
func TagsOf(labels jsapi.Labels, tenant jobs.Name) Tags {
	if labels == "" {
		return nil
	}
	tags := appendTags(nil, labels, jobs.Name{})
	if tenant != (jobs.Name{}) {
		tags = appendTags(tags, labels, tenant)
	}
	return tags
}

func appendTags(tags Tags, labels jsapi.Labels, tenant jobs.Name) Tags {
	for name, value := range labels.All() {
		var buffer [128]byte
		text := append(append(buffer[:0], tenant[:]...), name...)
		sum := sha256.Sum256(append(append(text, '='), value...))
		tags = append(tags, sum[:tagSize]...)
	}
	return tags
}

// String returns the tags as the value of a header. Dead letters and records carry their tags, because their streams do not
// know the tenant rules of the queue, and remove a record without reading its body.
func (t Tags) String() string { return hex.EncodeToString(t) }

// TagsIn reads the result of Tags.String from a header block. It returns nil if the header is missing or invalid.
func TagsIn(header []byte, name string) Tags {
	text, _ := jsapi.HeaderGet(header, name)
	if len(text) > hex.EncodedLen(2*jsapi.MaxJobLabels*tagSize) {
		return nil
	}
	tags, err := hex.AppendDecode(nil, text)
	if err != nil || len(tags)%tagSize != 0 {
		return nil
	}
	return tags
}

func keyOf(tag []byte, seq uint64) []byte {
	key := append(make([]byte, 0, 1+tagSize+8), rowkind.Label)
	return binary.BigEndian.AppendUint64(append(key, tag...), seq)
}

// Index changes the label rows of one stream.
type Index struct {
	Rows Rows

	checked, used bool // see InUse
}

// Add indexes a message.
func (x *Index) Add(tags Tags, seq uint64) {
	for tag := range slices.Chunk(tags, tagSize) {
		x.Rows.Put(keyOf(tag, seq), nil)
		x.used = true
	}
}

// Remove reverses Add.
func (x *Index) Remove(tags Tags, seq uint64) {
	for tag := range slices.Chunk(tags, tagSize) {
		x.Rows.Delete(keyOf(tag, seq))
	}
}

// Purge removes all rows.
func (x *Index) Purge() {
	if x.InUse() {
		x.Rows.DeleteRange([]byte{rowkind.Label}, []byte{rowkind.Label + 1})
	}
}

// InUse reports whether any message may have labels. Only its first call reads rows.
func (x *Index) InUse() bool {
	if !x.checked && !x.used {
		to := []byte{rowkind.Label + 1}
		end := x.Rows.Scan([]byte{rowkind.Label}, to, 1, func(_, _ []byte) { x.used = true })
		x.checked, x.used = true, x.used || !slices.Equal(end, to)
	}
	return x.used
}

// Reload must be called when the planned state has been discarded.
func (x *Index) Reload() { x.checked = false }
