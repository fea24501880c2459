package storage

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file encodes the keys that doc.go lists, but for those in ids.go, jobs.go and timers.go. Each encoder appends to dst.

// Key prefixes, in byte order: the batch and the state hash visit them in this order.
const (
	prefixStore     = '!'
	prefixDue       = 'B'
	prefixConsumer  = 'C'
	prefixDedup     = 'D'
	prefixDedupTime = 'E'
	prefixIDIndex   = 'F'
	prefixID        = 'G'
	prefixSubject   = 'J'
	prefixMessage   = 'M'
	prefixStat      = 'N'
	prefixPending   = 'P'
	prefixJob       = 'Q'
	prefixMetaRow   = 'R'
	prefixStream    = 'S'
	prefixTimer     = 'T'
	prefixSweep     = 'W'
)

// prefixOrder lists every prefix in byte order.
const prefixOrder = string(prefixStore) + string(prefixDue) + string(prefixConsumer) + string(prefixDedup) +
	string(prefixDedupTime) + string(prefixIDIndex) + string(prefixID) + string(prefixSubject) + string(prefixMessage) +
	string(prefixStat) + string(prefixPending) + string(prefixJob) + string(prefixMetaRow) + string(prefixStream) +
	string(prefixTimer) + string(prefixSweep)

// streamPrefixes are the prefixes that a stream ID directly follows. DeleteStream removes the rows of all of them.
const streamPrefixes = string(prefixConsumer) + string(prefixDedup) + string(prefixDedupTime) +
	string(prefixIDIndex) + string(prefixID) + string(prefixSubject) + string(prefixMessage) + string(prefixStat) +
	string(prefixPending) + string(prefixJob) + string(prefixStream) + string(prefixTimer) + string(prefixSweep)

// The last byte of a stream's or consumer's key selects one of its two rows.
const (
	partDescription = 0
	partState       = 1
)

// streamPrefixSize is the length of the prefix byte and the stream ID, with which most keys begin.
const streamPrefixSize = 1 + 4

// Lengths of the fixed-size keys.
const (
	streamKeySize   = 1 + 4 + 1
	messageKeySize  = 1 + 4 + 8
	dueKeySize      = 1 + 8 + 4 + 8
	consumerKeySize = 1 + 4 + 4 + 1
	pendingKeySize  = 1 + 4 + 4 + 8
	sweepKeySize    = 1 + 4 + 1
)

// Names of the store's own rows, under prefixStore.
const (
	rowApplied = "applied"
	rowConf    = "conf"
	rowCovered = "covered"
	rowFormat  = "format"
)

// A string in the middle of a key is escaped in a way that preserves the order. A NUL becomes NUL 0xFF, and NUL 0x01 ends
// the string. The terminator sorts below every other byte, so a string sorts before the strings that it is a prefix of.
const (
	escByte = 0x00
	escNUL  = 0xff
	escEnd  = 0x01
)

func appendEscaped[T string | []byte](dst []byte, s T) []byte {
	for i := range len(s) {
		if s[i] == escByte {
			dst = append(dst, escByte, escNUL)
			continue
		}
		dst = append(dst, s[i])
	}
	return append(dst, escByte, escEnd)
}

// cutEscaped decodes the escaped string at the start of b, and returns it with the remaining bytes.
func cutEscaped(b []byte) (s, rest []byte, err error) {
	for i := 0; i < len(b); i++ {
		if b[i] != escByte {
			s = append(s, b[i])
			continue
		}
		i++
		if i == len(b) {
			break
		}
		switch b[i] {
		case escNUL:
			s = append(s, escByte)
		case escEnd:
			return s, b[i+1:], nil
		default:
			return nil, nil, fmt.Errorf("%w: escape %#x in a key", record.ErrFormat, b[i])
		}
	}
	return nil, nil, fmt.Errorf("%w: unterminated string in a key", record.ErrFormat)
}

func appendStream(dst []byte, prefix byte, stream record.StreamID) []byte {
	return binary.BigEndian.AppendUint32(append(dst, prefix), uint32(stream))
}

func storeKey(dst []byte, name string) []byte { return append(append(dst, prefixStore), name...) }

func metaRowKey(dst []byte, key string) []byte { return append(append(dst, prefixMetaRow), key...) }

func streamKey(dst []byte, stream record.StreamID, part byte) []byte {
	return append(appendStream(dst, prefixStream, stream), part)
}

func messageKey(dst []byte, stream record.StreamID, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(appendStream(dst, prefixMessage, stream), seq)
}

func subjectPrefix[T string | []byte](dst []byte, stream record.StreamID, subject T) []byte {
	return appendEscaped(appendStream(dst, prefixSubject, stream), subject)
}

func subjectKey[T string | []byte](dst []byte, stream record.StreamID, subject T, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(subjectPrefix(dst, stream, subject), seq)
}

// parseSubjectKey is the inverse of subjectKey.
func parseSubjectKey(key []byte) (subject []byte, seq uint64, err error) {
	subject, rest, err := cutEscaped(key[streamPrefixSize:])
	if err == nil && len(rest) != 8 {
		err = fmt.Errorf("%w: subject row with %d bytes after the subject", record.ErrFormat, len(rest))
	}
	if err != nil {
		return nil, 0, err
	}
	return subject, binary.BigEndian.Uint64(rest), nil
}

func statKey(dst []byte, stream record.StreamID, subject string) []byte {
	return append(appendStream(dst, prefixStat, stream), subject...)
}

func dueKey(dst []byte, bucket uint64, stream record.StreamID, ticket uint64) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, prefixDue), bucket)
	dst = binary.BigEndian.AppendUint32(dst, uint32(stream))
	return binary.BigEndian.AppendUint64(dst, ticket)
}

func dedupKey(dst []byte, stream record.StreamID, id string) []byte {
	return append(appendStream(dst, prefixDedup, stream), id...)
}

// orderedTime maps a signed time to an unsigned integer with the same order.
func orderedTime(t int64) uint64 { return uint64(t) ^ 1<<63 }

// timeOf is the inverse of orderedTime.
func timeOf(word uint64) int64 { return int64(word ^ 1<<63) }

func dedupTimeKey(dst []byte, stream record.StreamID, time int64, id string) []byte {
	dst = appendStream(dst, prefixDedupTime, stream)
	return append(binary.BigEndian.AppendUint64(dst, orderedTime(time)), id...)
}

func consumerKey(dst []byte, stream record.StreamID, consumer record.ConsumerID, part byte) []byte {
	dst = appendStream(dst, prefixConsumer, stream)
	return append(binary.BigEndian.AppendUint32(dst, uint32(consumer)), part)
}

func pendingPrefix(dst []byte, stream record.StreamID, consumer record.ConsumerID) []byte {
	return binary.BigEndian.AppendUint32(appendStream(dst, prefixPending, stream), uint32(consumer))
}

func pendingKey(dst []byte, stream record.StreamID, consumer record.ConsumerID, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(pendingPrefix(dst, stream, consumer), seq)
}

func sweepKey(dst []byte, stream record.StreamID, kind uint8) []byte {
	return append(appendStream(dst, prefixSweep, stream), kind)
}

// appendSuccessor appends the smallest key greater than every key that starts
// with prefix. The first byte of a key is never 0xFF, so that key exists.
func appendSuccessor(dst, prefix []byte) []byte {
	n := len(prefix)
	for n > 1 && prefix[n-1] == 0xff {
		n--
	}
	dst = append(dst, prefix[:n]...)
	dst[len(dst)-1]++
	return dst
}

// trailingUint64 returns the integer in the last eight bytes of a key, which is usually a sequence.
func trailingUint64(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-8:]) }

// keyStream returns the stream of a key whose prefix is one of streamPrefixes.
func keyStream(key []byte) record.StreamID { return record.StreamID(binary.BigEndian.Uint32(key[1:])) }
