package pack

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Control bytes of a template. Each but opPayload is a placeholder for the record's next value. Other bytes are
// literal text.
const (
	opPayload = iota // the header ends here
	opText
	opBase64
	opNumber
	opTime
)

// Record is one message of a pack. It has a header.
type Record struct {
	Seq              uint64
	Time             int64
	Subject          string
	Template, Values []byte
	// Size is the length of the rendered header and payload together.
	Size int

	link link
}

// Writer composes the header and then the payload of a Record. The zero value is ready.
type Writer struct {
	template, values []byte
	size             int
	time             int64  // the last time written; times are stored as differences
	shared           []byte // the template of the previous Record
	link             link
}

// Literal appends text that many records have in common. It must not contain the bytes 0 to 4.
func (w *Writer) Literal(text string) {
	w.template = append(w.template, text...)
	w.size += len(text)
}

// BeginPayload ends the header.
func (w *Writer) BeginPayload() { w.template = append(w.template, opPayload) }

// Text appends any text.
func (w *Writer) Text(text string) {
	w.template, w.values = append(w.template, opText), codec.AppendField(w.values, text)
	w.size += len(text)
}

// Base64 appends bytes in the standard encoding, with padding.
func (w *Writer) Base64(b []byte) {
	w.template, w.values = append(w.template, opBase64), codec.AppendField(w.values, b)
	w.size += base64.StdEncoding.EncodedLen(len(b))
}

// Number appends a decimal number.
func (w *Writer) Number(n uint64) {
	w.template, w.values = append(w.template, opNumber), binary.AppendUvarint(w.values, n)
	w.size++
	for ; n >= 10; n /= 10 {
		w.size++
	}
}

// Time appends nanoseconds since 1970 as time.RFC3339Nano in UTC.
func (w *Writer) Time(at int64) {
	w.template, w.values = append(w.template, opTime), binary.AppendVarint(w.values, at-w.time)
	w.time = at
	w.size += len("2006-01-02T15:04:05Z")
	if fraction := at % int64(time.Second); fraction != 0 {
		w.size += len(".999999999")
		for ; fraction%10 == 0; fraction /= 10 { // the format omits trailing zeros
			w.size--
		}
	}
}

// Record returns the record that was written, without sequence and time, and resets the Writer.
func (w *Writer) Record(subject string) Record {
	if !bytes.Equal(w.shared, w.template) {
		w.shared = bytes.Clone(w.template)
	}
	r := Record{Subject: subject, Template: w.shared, Values: bytes.Clone(w.values), Size: w.size, link: w.link}
	*w = Writer{template: w.template[:0], values: w.values[:0], shared: w.shared}
	return r
}

// AppendHeader appends the rendered header. Errors wrap record.ErrFormat.
func (r *Record) AppendHeader(dst []byte) ([]byte, error) {
	header, _, _ := bytes.Cut(r.Template, []byte{opPayload})
	values := reader{Rest: r.Values}
	return values.render(dst, header), values.err()
}

// AppendMessage appends the serialized message (see package record). Errors wrap record.ErrFormat.
func (r *Record) AppendMessage(dst []byte) ([]byte, error) {
	header, payload, _ := bytes.Cut(r.Template, []byte{opPayload})
	values, start := reader{Rest: r.Values}, len(dst)
	dst = slices.Grow(dst, record.MessageSize(r.Subject, r.Template, r.Values)+len(r.Values))
	dst = record.AppendMessage(dst, &record.Message{Time: r.Time, Subject: r.Subject})
	before := len(dst)
	dst = values.render(dst, header)
	binary.BigEndian.PutUint32(dst[start+headerLengthAt:], uint32(len(dst)-before))
	return values.render(dst, payload), values.err()
}

// reader reads a pack or the values of a record.
type reader struct {
	codec.Reader

	time int64 // the last time rendered
}

// render appends the text of a template, with its placeholders replaced by the next values.
func (r *reader) render(dst, template []byte) []byte {
	start := 0
	for i, op := range template {
		if op > opTime {
			continue
		}
		dst, start = append(dst, template[start:i]...), i+1
		switch op {
		case opText:
			dst = append(dst, r.Field()...)
		case opBase64:
			dst = base64.StdEncoding.AppendEncode(dst, r.Field())
		case opNumber:
			dst = strconv.AppendUint(dst, r.Uvarint(), 10)
		case opTime:
			r.time += r.Varint()
			dst = time.Unix(0, r.time).UTC().AppendFormat(dst, time.RFC3339Nano)
		default:
			r.Fail()
		}
	}
	return append(dst, template[start:]...)
}

func (r *reader) err() error {
	if r.Failed {
		return fmt.Errorf("%w: malformed pack", record.ErrFormat)
	}
	return nil
}
