package coalesce

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// Header marks a coalesced message. Its value is the number of entries, and its name matches in any case.
	Header = wire.HeaderJobs
	// MaxEntries bounds the number of entries.
	MaxEntries = wire.MaxEntries
	// MaxBytes bounds the body, whatever max_payload allows.
	MaxBytes = 32 << 20
	// RepliesSuffix follows the ack prefix of a consumer in the subject of coalesced replies.
	RepliesSuffix = ".many"
	// AnswerAgain is the answer to a reply whose outcome is not known.
	AnswerAgain = "-ERR again"
	// FieldOverhead is the size of an empty field.
	FieldOverhead = wire.FieldPrefix
)

// The fields per entry in the messages that clients send.
const (
	EnqueueFields = 2
	ReplyFields   = 3
)

const crlf = "\r\n"

// Count reports whether a header block marks a coalesced message. entries is 0 if its number is invalid.
func Count(block []byte) (entries int, coalesced bool) {
	for line := range bytes.Lines(block) {
		if len(line) <= len(Header) || line[len(Header)] != ':' || !bytes.EqualFold(line[:len(Header)], []byte(Header)) {
			continue
		}
		n, err := strconv.Atoi(string(bytes.TrimSpace(line[len(Header)+1:])))
		if err != nil || n < 1 || n > MaxEntries || coalesced {
			n = 0
		}
		entries, coalesced = n, true
	}
	return entries, coalesced
}

// AppendHeader appends the header block of a message with a number of entries.
func AppendHeader(dst []byte, entries int) []byte {
	return jsapi.EndHeader(jsapi.AppendHeaderUint(jsapi.BeginHeader(dst, nil), Header, uint64(entries)))
}

// Fields is the unread part of a body that Parse has accepted.
type Fields []byte

// Parse checks that a body has exactly the fields of its entries, whose number comes from Count.
func Parse(body []byte, entries, fieldsPerEntry int) (Fields, error) {
	if entries == 0 {
		return nil, fmt.Errorf("coalesced message needs one header %s with a number from 1 to %d", Header, MaxEntries)
	}
	if len(body) > MaxBytes {
		return nil, fmt.Errorf("coalesced message exceeds %d bytes: send fewer entries at once", MaxBytes)
	}
	rest := body
	for i := range entries * fieldsPerEntry {
		if len(rest) < FieldOverhead || uint64(binary.BigEndian.Uint32(rest)) > uint64(len(rest)-FieldOverhead) {
			return nil, fmt.Errorf("coalesced message ends within entry %d of %d: each has %d fields, "+
				"and each field begins with its length in 4 bytes", i/fieldsPerEntry+1, entries, fieldsPerEntry)
		}
		rest = rest[FieldOverhead+int(binary.BigEndian.Uint32(rest)):]
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("coalesced message has %d bytes after its %d entries: correct %s", len(rest), entries, Header)
	}
	return body, nil
}

// Next returns the next field, which shares the memory of the body.
func (f *Fields) Next() []byte {
	end := FieldOverhead + int(binary.BigEndian.Uint32(*f))
	field := (*f)[FieldOverhead:end:end]
	*f = (*f)[end:]
	return field
}

// BlockOverhead is how much longer a header block is than its headers field.
const BlockOverhead = len(jsapi.HeaderVersion) + len(crlf)

// AppendBlock appends the header block for a headers field, or nothing for an empty one.
func AppendBlock(dst, headers []byte) []byte {
	if len(headers) == 0 {
		return dst
	}
	return jsapi.EndHeader(append(append(dst, jsapi.HeaderVersion...), headers...))
}

// Headers returns the headers field for a valid or empty header block. It shares the block's memory.
func Headers(block []byte) []byte {
	_, lines, _ := bytes.Cut(block, []byte(crlf))
	return bytes.TrimSuffix(lines, []byte(crlf))
}
