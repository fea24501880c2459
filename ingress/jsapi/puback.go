package jsapi

import "strconv"

// PubAck is the reply to a publish that was stored, or that duplicates a stored message.
type PubAck struct {
	// Stream is the stream's name.
	Stream string
	// Domain is the JetStream domain, if any.
	Domain string
	// Seq is the message's sequence. For a batch, it is that of the last message.
	Seq uint64
	// Duplicate is set if the message ID was known, so that nothing was stored.
	Duplicate bool
	// Value is the new total of a counter.
	Value string
	// BatchID and BatchSize are set when a batch was committed.
	BatchID   string
	BatchSize int
}

// AppendPubAck appends the JSON of a, byte for byte as JetStream writes it: the fields in this order, and a space only in
// `"duplicate": true`.
func AppendPubAck(dst []byte, a *PubAck) []byte {
	dst = append(dst, `{"stream":`...)
	dst = appendJSONString(dst, a.Stream)
	if a.Domain != "" {
		dst = append(dst, `,"domain":`...)
		dst = appendJSONString(dst, a.Domain)
	}
	dst = append(dst, `,"seq":`...)
	dst = strconv.AppendUint(dst, a.Seq, 10)
	if a.Duplicate {
		dst = append(dst, `,"duplicate": true`...)
	}
	if a.Value != "" {
		dst = append(dst, `,"val":`...)
		dst = appendJSONString(dst, a.Value)
	}
	if a.BatchID != "" {
		dst = append(dst, `,"batch":`...)
		dst = appendJSONString(dst, a.BatchID)
		dst = append(dst, `,"count":`...)
		dst = strconv.AppendInt(dst, int64(a.BatchSize), 10)
	}
	return append(dst, '}')
}

// AppendPubError appends the JSON reply to a rejected publish.
func AppendPubError(dst []byte, stream string, e *Error) []byte {
	dst = append(dst, `{"error":`...)
	dst = e.AppendJSON(dst)
	dst = append(dst, `,"stream":`...)
	dst = appendJSONString(dst, stream)
	return append(dst, `,"seq":0}`...)
}

// AppendBatchAck appends a fast batch's flow acknowledgement. The batch is stored up to seq, and the server sends one such
// acknowledgement every msgs messages.
func AppendBatchAck(dst []byte, seq uint64, msgs uint16) []byte {
	dst = append(dst, `{"type":"ack","seq":`...)
	dst = strconv.AppendUint(dst, seq, 10)
	dst = append(dst, `,"msgs":`...)
	dst = strconv.AppendUint(dst, uint64(msgs), 10)
	return append(dst, '}')
}

// AppendBatchGap appends a fast batch's report of a gap: the message seq arrived instead of expected.
func AppendBatchGap(dst []byte, expected, seq uint64) []byte {
	dst = append(dst, `{"type":"gap","last_seq":`...)
	dst = strconv.AppendUint(dst, expected, 10)
	dst = append(dst, `,"seq":`...)
	dst = strconv.AppendUint(dst, seq, 10)
	return append(dst, '}')
}

// AppendBatchError appends a fast batch's report of one rejected message.
func AppendBatchError(dst []byte, seq uint64, e *Error) []byte {
	dst = append(dst, `{"type":"err","seq":`...)
	dst = strconv.AppendUint(dst, seq, 10)
	dst = append(dst, `,"error":`...)
	dst = e.AppendJSON(dst)
	return append(dst, '}')
}
