package shipping

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

var errTruncated = fmt.Errorf("%w: a field is truncated", record.ErrFormat)

// AppendField appends the length of a field, and its bytes.
func AppendField(dst, field []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(field))), field...)
}

// CutField returns the first field of b, and what follows it.
func CutField(b []byte) (field, rest []byte, err error) {
	length, n := binary.Uvarint(b)
	if n <= 0 || length > uint64(len(b)-n) {
		return nil, nil, errTruncated
	}
	return b[n : n+int(length)], b[n+int(length):], nil
}

// AppendJSON appends a field with the JSON of a message.
func AppendJSON(dst []byte, message any) ([]byte, error) {
	text, err := json.Marshal(message)
	return AppendField(dst, text), err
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
	for _, number := range [...]uint64{e.Index, e.Term, uint64(e.Type), uint64(e.AppendedAt)} {
		dst = binary.AppendUvarint(dst, number)
	}
	return AppendField(dst, e.Data)
}

// DecodeEntries reverses calls of AppendEntry. The data of the entries share the memory of b.
func DecodeEntries(b []byte) (entries []seglog.Entry, err error) {
	for len(b) > 0 {
		var numbers [4]uint64
		for i := range numbers {
			number, n := binary.Uvarint(b)
			if n <= 0 {
				return nil, errTruncated
			}
			numbers[i], b = number, b[n:]
		}
		e := seglog.Entry{Index: numbers[0], Term: numbers[1], Type: uint8(numbers[2]), AppendedAt: int64(numbers[3])}
		e.Data, b, err = CutField(b)
		if err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// EachRow calls put for each row of a page.
func EachRow(page []byte, put func(key, value []byte) error) error {
	for len(page) > 0 {
		key, rest, err := CutField(page)
		if err != nil {
			return err
		}
		value, rest, err := CutField(rest)
		if err != nil {
			return err
		}
		if err := put(key, value); err != nil {
			return err
		}
		page = rest
	}
	return nil
}
