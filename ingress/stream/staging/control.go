package staging

import (
	"math"
	"strconv"
	"strings"
)

// An action is what a message asks of its fast batch.
type action uint8

// The actions, as numbered in reply subjects.
const (
	actStart action = iota
	actAppend
	actCommit    // the message is the last of the batch
	actCommitEnd // the message is not stored
	actPing
)

// defaultFlow is the most messages per acknowledgement for a client that names no valid number.
const defaultFlow = 10

// control is the reply subject of a message in a fast batch: <inbox>.<id>.<flow>.<ok|fail>.<seq>.<action>.$FI.
type control struct {
	id     string
	seq    uint64
	flow   uint16
	gapOK  bool
	action action
}

func parseControl(reply string) (c control, ok bool) {
	var tokens [6]string // from the ID on
	for i := len(tokens) - 1; i >= 0; i-- {
		dot := strings.LastIndexByte(reply, '.')
		if dot < 0 {
			return c, false
		}
		reply, tokens[i] = reply[:dot], reply[dot+1:]
	}
	c = control{id: tokens[0], flow: defaultFlow, gapOK: tokens[2] == "ok"}
	if flow, err := strconv.ParseUint(tokens[1], 10, 63); err == nil && flow > 0 {
		c.flow = uint16(min(flow, math.MaxUint16))
	}
	seq, seqErr := strconv.ParseUint(tokens[3], 10, 63)
	act, actErr := strconv.ParseUint(tokens[4], 10, 8)
	c.seq, c.action = seq, action(act)
	unknownGapMode := !c.gapOK && tokens[2] != "fail"
	if seqErr != nil || actErr != nil || unknownGapMode {
		return c, false
	}
	switch c.action {
	case actStart:
		return c, seq == 1
	case actAppend, actCommitEnd:
		return c, seq > 1
	default:
		return c, seq > 0 && c.action <= actPing
	}
}
