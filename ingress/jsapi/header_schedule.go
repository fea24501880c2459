package jsapi

import "bytes"

// FiredHeader returns a schedule's header block without the headers that its fired messages must not inherit.
func FiredHeader(hdr []byte) []byte {
	return removeLines(hdr, func(line []byte) bool {
		for _, prefix := range [...]string{HdrSchedule, "Nats-Expected-", HdrMsgID + ":", HdrTTL + ":", HdrRollup + ":"} {
			if bytes.HasPrefix(line, []byte(prefix)) {
				return true
			}
		}
		return false
	})
}

// ReplaceHoldfastHeaders returns a new block with the Holdfast headers of from in place of those of hdr.
func ReplaceHoldfastHeaders(hdr, from []byte) []byte {
	out := BeginHeader(nil, removeLines(hdr, isHoldfastHeader))
	for _, rest := CutLine(from); len(rest) > 0; {
		var line []byte
		line, rest = CutLine(rest)
		if isHoldfastHeader(line) {
			out = append(out, line...)
			out = append(out, crlf...)
		}
	}
	return EndHeader(out)
}
