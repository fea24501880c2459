package shipping

import (
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

var errTruncated = fmt.Errorf("%w: a field is truncated", record.ErrFormat)

// CutField returns the first field of b, and what follows it.
func CutField(b []byte) (field, rest []byte, err error) {
	r := codec.Reader{Rest: b}
	field = r.Field()
	if r.Failed {
		return nil, nil, errTruncated
	}
	return field, r.Rest, nil
}

// AppendJSON appends a field with the JSON of a message.
func AppendJSON(dst []byte, message any) ([]byte, error) {
	text, err := json.Marshal(message)
	return codec.AppendField(dst, text), err
}

// CutJSON decodes the first field of b, and returns what follows it.
func CutJSON(b []byte, message any) (rest []byte, err error) {
	text, rest, err := CutField(b)
	if err != nil {
		return nil, err
	}
	return rest, json.Unmarshal(text, message)
}

// Encode returns the page with its entries.
func (p *Page) Encode() ([]byte, error) {
	b, err := AppendJSON(nil, p)
	return append(b, p.Entries...), err
}

// DecodePage reverses Page.Encode.
func DecodePage(b []byte) (p Page, err error) {
	entries, err := CutJSON(b, &p)
	p.Entries = entries
	return p, err
}

// AppendEntry appends an entry without its extension, which the state machine does not read.
func AppendEntry(dst []byte, e *seglog.Entry) []byte {
	dst = codec.AppendUvarints(dst, e.Index, e.Term, uint64(e.Type), uint64(e.AppendedAt))
	return codec.AppendField(dst, e.Data)
}

// DecodeEntries reverses calls of AppendEntry. The data of the entries share the memory of b.
func DecodeEntries(b []byte) (entries []seglog.Entry, err error) {
	for r := (codec.Reader{Rest: b}); len(r.Rest) > 0; {
		e := seglog.Entry{
			Index: r.Uvarint(), Term: r.Uvarint(), Type: uint8(r.Uvarint()), AppendedAt: int64(r.Uvarint()), Data: r.Field(),
		}
		if r.Failed {
			return nil, errTruncated
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// EachRow calls put for each row of a page.
func EachRow(page []byte, put func(key, value []byte) error) error {
	for r := (codec.Reader{Rest: page}); len(r.Rest) > 0; {
		key, value := r.Field(), r.Field()
		if r.Failed {
			return errTruncated
		}
		if err := put(key, value); err != nil {
			return err
		}
	}
	return nil
}
