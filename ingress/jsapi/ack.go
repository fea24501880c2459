package jsapi

import (
	"bytes"
	"encoding/json"
	"time"
)

// AckKind is the action that an acknowledgement requests.
type AckKind uint8

// The kinds of acknowledgement. AckUnknown has no effect, but gets a reply.
const (
	AckUnknown AckKind = iota
	AckAck
	AckNak
	AckProgress
	AckNext
	AckTerm
)

// String returns the payload that requests the kind.
func (k AckKind) String() string {
	switch k {
	case AckAck:
		return "+ACK"
	case AckNak:
		return "-NAK"
	case AckProgress:
		return "+WPI"
	case AckNext:
		return "+NXT"
	case AckTerm:
		return "+TERM"
	default:
		return "unknown"
	}
}

// Ack is a parsed acknowledgement.
type Ack struct {
	// Kind is the requested action.
	Kind AckKind
	// HasDelay is set for a nak with a well-formed delay. A nak without one, or with one that
	// can not be read, is redelivered at once.
	HasDelay bool
	// Delay is how long the redelivery of a nak waits; it may be zero or negative.
	Delay time.Duration
	// Next is the pull request that follows "+NXT"; see ParseNextRequest. It shares the payload's memory.
	Next []byte
	// Reason is the text that follows "+TERM".
	Reason string
}

// ParseAck parses the payload published to an ack subject. An unrecognized payload is AckUnknown. It allocates only for a
// delay or a reason.
//
//	empty, +ACK, +OK               ack
//	-NAK                           redeliver now
//	-NAK {"delay":ns}, -NAK 1m30s  redeliver after the delay
//	+WPI                           restart the ack timer
//	+NXT [pull request]            ack, then pull to the ack's reply subject
//	+TERM [reason]                 do not redeliver
func ParseAck(payload []byte) Ack {
	if len(payload) == 0 {
		return Ack{Kind: AckAck}
	}
	switch payload[0] {
	case '-':
		if arg, ok := bytes.CutPrefix(payload, []byte("-NAK")); ok {
			return parseNak(arg)
		}
	case '+':
		return parsePlus(payload)
	}
	return Ack{}
}

func parsePlus(payload []byte) Ack {
	switch string(payload) {
	case "+ACK", "+OK":
		return Ack{Kind: AckAck}
	case "+WPI":
		return Ack{Kind: AckProgress}
	}
	if arg, ok := bytes.CutPrefix(payload, []byte("+NXT")); ok {
		return Ack{Kind: AckNext, Next: arg}
	}
	if arg, ok := bytes.CutPrefix(payload, []byte("+TERM")); ok {
		return Ack{Kind: AckTerm, Reason: string(bytes.TrimSpace(arg))}
	}
	return Ack{}
}

func parseNak(arg []byte) Ack {
	ack := Ack{Kind: AckNak}
	arg = bytes.TrimSpace(arg)
	if len(arg) == 0 {
		return ack
	}
	if arg[0] != '{' {
		d, err := time.ParseDuration(string(arg))
		if err == nil {
			ack.Delay, ack.HasDelay = d, true
		}
		return ack
	}
	var opt struct {
		Delay time.Duration `json:"delay"`
	}
	if json.Unmarshal(arg, &opt) == nil {
		ack.Delay, ack.HasDelay = opt.Delay, true
	}
	return ack
}
