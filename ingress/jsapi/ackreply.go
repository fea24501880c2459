package jsapi

import (
	"strconv"
	"strings"
)

const (
	ackPrefix = "$JS.ACK."
	fcPrefix  = "$JS.FC."

	// The number of tokens after the prefix. A version 2 ack subject may have more, which are ignored.
	ackTokensV1 = 7
	ackTokensV2 = 9
	fcTokensV1  = 3
	fcTokensV2  = 5

	// noDomain is the domain token of a version 2 subject if there is no domain.
	noDomain = "_"
)

// NoSequence is the result of parsing a sequence token that is not a number. No message has this sequence.
const NoSequence = 1<<64 - 1

// AckReply holds the fields of a delivery's reply subject, to which the client publishes its acknowledgement.
//
//	v1  $JS.ACK.<stream>.<consumer>.<delivered>.<sseq>.<cseq>.<ts>.<pending>
//	v2  $JS.ACK.<domain or _>.<account>.<stream>.<consumer>.<delivered>.<sseq>.<cseq>.<ts>.<pending>[.…]
type AckReply struct {
	// Domain is the JetStream domain (v2 only).
	Domain string
	// Account is the account's hash (v2 only). If it is empty, the subject is written as v1.
	Account string
	// Stream and Consumer name the consumer that sent the message.
	Stream   string
	Consumer string
	// Delivered counts deliveries of this message, from 1.
	Delivered uint64
	// StreamSeq is the message's sequence, or NoSequence if the token was not a number. An ack for 0 has no effect and gets
	// no reply.
	StreamSeq uint64
	// ConsumerSeq is the consumer's own count of deliveries.
	ConsumerSeq uint64
	// Timestamp is the message's time in nanoseconds since 1970.
	Timestamp int64
	// Pending is how many messages remain for the consumer after this one.
	Pending uint64
}

// ParseAckReply parses an ack subject of either version, and returns false if it has neither form. A malformed number is
// read as 0, or as NoSequence in StreamSeq. The result shares subject's memory; nothing is allocated.
func ParseAckReply(subject string) (AckReply, bool) {
	if !strings.HasPrefix(subject, ackPrefix) {
		return AckReply{}, false
	}
	var toks [ackTokensV2]string
	n := splitTokens(subject[len(ackPrefix):], toks[:])
	var r AckReply
	nums := toks[2:ackTokensV1] // delivered, sseq, cseq, ts and pending
	switch {
	case n == ackTokensV1:
		r.Stream, r.Consumer = toks[0], toks[1]
	case n >= ackTokensV2 && toks[1] != "":
		r = AckReply{Account: toks[1], Stream: toks[2], Consumer: toks[3]}
		if toks[0] != noDomain {
			r.Domain = toks[0]
		}
		nums = toks[4:]
	default:
		return AckReply{}, false
	}
	r.Delivered, _ = parseUint(nums[0])
	if n, ok := parseUint(nums[1]); ok {
		r.StreamSeq = n
	} else {
		r.StreamSeq = NoSequence
	}
	r.ConsumerSeq, _ = parseUint(nums[2])
	if ts, _ := parseUint(nums[3]); ts <= 1<<63-1 {
		r.Timestamp = int64(ts)
	}
	r.Pending, _ = parseUint(nums[4])
	return r, r.Stream != "" && r.Consumer != ""
}

// AppendAckReply appends r as a subject: version 2 if r.Account is set, and otherwise version 1.
func AppendAckReply(dst []byte, r *AckReply) []byte {
	dst = append(dst, ackPrefix...)
	if r.Account != "" {
		dst = appendDomain(dst, r.Domain)
		dst = append(dst, r.Account...)
		dst = append(dst, '.')
	}
	dst = append(dst, r.Stream...)
	dst = append(dst, '.')
	dst = append(dst, r.Consumer...)
	ts := uint64(max(r.Timestamp, 0))
	for _, n := range [...]uint64{r.Delivered, r.StreamSeq, r.ConsumerSeq, ts, r.Pending} {
		dst = append(dst, '.')
		dst = strconv.AppendUint(dst, n, 10)
	}
	return dst
}

// FlowControl is a parsed flow-control subject, the reply of a flow-control request.
//
//	v1  $JS.FC.<stream>.<consumer>.<id>
//	v2  $JS.FC.<domain or _>.<account>.<stream>.<consumer>.<id>
type FlowControl struct {
	// Domain and Account exist only in v2. If Account is empty, the subject is written as v1.
	Domain  string
	Account string
	// Stream and Consumer name the consumer that sent the request.
	Stream   string
	Consumer string
	// ID identifies the request.
	ID string
}

// ParseFlowControl parses a flow-control subject of either version. The result shares its memory.
func ParseFlowControl(subject string) (FlowControl, bool) {
	if !strings.HasPrefix(subject, fcPrefix) {
		return FlowControl{}, false
	}
	var toks [fcTokensV2]string
	var f FlowControl
	switch n := splitTokens(subject[len(fcPrefix):], toks[:]); {
	case n == fcTokensV1:
		f = FlowControl{Stream: toks[0], Consumer: toks[1], ID: toks[2]}
	case n == fcTokensV2 && toks[1] != "":
		f = FlowControl{Account: toks[1], Stream: toks[2], Consumer: toks[3], ID: toks[4]}
		if toks[0] != noDomain {
			f.Domain = toks[0]
		}
	default:
		return FlowControl{}, false
	}
	return f, f.Stream != "" && f.Consumer != "" && f.ID != ""
}

// AppendFlowControl appends f as a subject: version 2 if f.Account is set, and otherwise version 1.
func AppendFlowControl(dst []byte, f *FlowControl) []byte {
	dst = append(dst, fcPrefix...)
	if f.Account != "" {
		dst = appendDomain(dst, f.Domain)
		dst = append(dst, f.Account...)
		dst = append(dst, '.')
	}
	dst = append(dst, f.Stream...)
	dst = append(dst, '.')
	dst = append(dst, f.Consumer...)
	dst = append(dst, '.')
	return append(dst, f.ID...)
}

func appendDomain(dst []byte, domain string) []byte {
	if domain == "" {
		domain = noDomain
	}
	dst = append(dst, domain...)
	return append(dst, '.')
}

// splitTokens fills toks with the tokens of s and returns how many s has, which may be more than
// fit.
func splitTokens(s string, toks []string) int {
	n := 0
	for i := 0; i >= 0; n++ {
		tok, next := nextToken(s, i)
		if n < len(toks) {
			toks[n] = tok
		}
		i = next
	}
	return n
}

// parseUint parses decimal digits without a sign. It returns false for any other input, and on overflow.
func parseUint[T string | []byte](s T) (uint64, bool) {
	if len(s) == 0 || len(s) > 20 {
		return 0, false
	}
	var n uint64
	for i := range len(s) {
		d := uint64(s[i] - '0')
		if d > 9 || n > (1<<64-1)/10 || n*10 > 1<<64-1-d {
			return 0, false
		}
		n = n*10 + d
	}
	return n, true
}
