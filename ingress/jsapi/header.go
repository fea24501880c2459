package jsapi

import (
	"bytes"
	"slices"
	"strconv"
)

// HeaderVersion is the first line of a header block.
const HeaderVersion = "NATS/1.0\r\n"

const (
	versionLen = len("NATS/1.0")
	crlf       = "\r\n"
)

// MaxHeaderLen is the largest header block that a stream stores, in bytes.
const MaxHeaderLen = 65535

// ValidHeader reports whether hdr begins with the version and ends with an empty line, as a header block must.
func ValidHeader(hdr []byte) bool {
	return bytes.HasPrefix(hdr, []byte(HeaderVersion[:versionLen])) &&
		bytes.HasSuffix(hdr, []byte("\r\n\r\n"))
}

// HeaderGet returns the value of the first header with that key, or false if there is none. The key is case-sensitive, and
// must start a line. The value excludes leading spaces, ends at CRLF, and shares hdr's memory.
func HeaderGet(hdr []byte, key string) ([]byte, bool) {
	start, ok := headerIndex(hdr, key)
	if !ok {
		return nil, false
	}
	value, _ := CutLine(hdr[start+len(key)+1:])
	value = trimSpaces(value)
	return slices.Clip(value), true
}

// headerIndex returns the offset of the first line with that key.
func headerIndex(hdr []byte, key string) (int, bool) {
	if key == "" {
		return 0, false
	}
	for _, rest := CutLine(hdr); len(rest) > len(key); _, rest = CutLine(rest) {
		if rest[len(key)] == ':' && string(rest[:len(key)]) == key {
			return len(hdr) - len(rest), true
		}
	}
	return 0, false
}

// CutLine splits s at its first CRLF.
func CutLine(s []byte) (line, rest []byte) {
	if i := bytes.IndexByte(s, '\n'); i > 0 && s[i-1] == '\r' { // a search for one byte is several times faster
		return s[:i-1], s[i+1:]
	}
	line, rest, _ = bytes.Cut(s, []byte(crlf))
	return line, rest
}

func trimSpaces(s []byte) []byte {
	for len(s) > 0 && s[0] == ' ' {
		s = s[1:]
	}
	return s
}

// HeaderRemove returns the block without the headers of that key, and never modifies hdr. The result is hdr itself if it
// has no such header, nil if only the version line would remain, and otherwise a new block.
func HeaderRemove(hdr []byte, key string) []byte {
	return removeLines(hdr, func(line []byte) bool {
		return len(line) > len(key) && line[len(key)] == ':' && string(line[:len(key)]) == key
	})
}

// HeaderRemovePrefix is HeaderRemove for every key that starts with prefix.
func HeaderRemovePrefix(hdr []byte, prefix string) []byte {
	return removeLines(hdr, func(line []byte) bool {
		return len(line) >= len(prefix) && string(line[:len(prefix)]) == prefix
	})
}

// removeLines is HeaderRemove for the lines that match. It keeps the first line, and a last line without CRLF. It allocates
// only at the first match, when it copies the lines before that match at once.
func removeLines(hdr []byte, match func(line []byte) bool) []byte {
	first, rest := CutLine(hdr)
	var out []byte // nil until the first match
	kept := len(first) + len(crlf)
	for len(rest) > 0 {
		line, next := CutLine(rest)
		whole := rest[:len(rest)-len(next)]
		hit := match(line) && len(whole) > len(line)
		if hit && out == nil {
			out = append(make([]byte, 0, len(hdr)), hdr[:kept]...)
		}
		if !hit {
			kept += len(whole)
			if out != nil {
				out = append(out, whole...)
			}
		}
		rest = next
	}
	if out == nil {
		return hdr
	}
	return emptyToNil(out)
}

// emptyToNil returns nil for a block that has neither headers nor a status.
func emptyToNil(hdr []byte) []byte {
	if len(hdr) <= len(HeaderVersion)+len(crlf) {
		return nil
	}
	return hdr
}

// HeaderSet returns a new block in which the first header with that key has the value. If there is none, it is added at the
// end. hdr may be empty, and is never modified. Neither key nor value may contain CR or LF.
func HeaderSet(hdr []byte, key, value string) []byte {
	start, ok := headerIndex(hdr, key)
	if !ok {
		out := make([]byte, 0, len(hdr)+len(HeaderVersion)+len(key)+len(value)+6)
		return EndHeader(AppendHeader(BeginHeader(out, hdr), key, value))
	}
	_, rest := CutLine(hdr[start:])
	out := make([]byte, 0, len(hdr)+len(value))
	out = append(out, hdr[:start]...)
	out = AppendHeader(out, key, value)
	return append(out, rest...)
}

// BeginHeader appends an open header block: the lines of hdr without its closing empty line, or only the version if hdr is
// empty. AppendHeader adds to the block, and EndHeader closes it. If the last line of hdr lacks its CRLF, that is added, so
// that the next header starts a new line.
func BeginHeader(dst, hdr []byte) []byte {
	lines, end := splitOpenHeader(hdr)
	return append(append(dst, lines...), end...)
}

// OpenHeaderLen is the number of bytes that BeginHeader appends.
func OpenHeaderLen(hdr []byte) int {
	lines, end := splitOpenHeader(hdr)
	return len(lines) + len(end)
}

// splitOpenHeader returns a block without its closing empty line, and the text to add so that a header can follow.
func splitOpenHeader(hdr []byte) (lines []byte, end string) {
	switch {
	case len(hdr) <= len(crlf):
		return nil, HeaderVersion
	case bytes.HasSuffix(hdr, []byte(crlf+crlf)):
		return hdr[:len(hdr)-len(crlf)], ""
	case bytes.HasSuffix(hdr, []byte(crlf)):
		return hdr, ""
	default:
		return hdr, crlf
	}
}

// AppendHeader appends one header line.
func AppendHeader(dst []byte, key, value string) []byte {
	dst = append(dst, key...)
	dst = append(dst, ": "...)
	dst = append(dst, value...)
	return append(dst, crlf...)
}

// AppendHeaderUint appends one header line with a number.
func AppendHeaderUint(dst []byte, key string, value uint64) []byte {
	dst = append(dst, key...)
	dst = append(dst, ": "...)
	dst = strconv.AppendUint(dst, value, 10)
	return append(dst, crlf...)
}

// EndHeader closes a block opened by BeginHeader.
func EndHeader(dst []byte) []byte { return append(dst, crlf...) }

// StripStatus returns the block without the status on its first line, because a status is never stored. The result is hdr
// itself if it has no status, nil if it has nothing else, and otherwise a new block.
func StripStatus(hdr []byte) []byte {
	end := bytes.IndexByte(hdr, '\r')
	if end <= versionLen || string(hdr[:versionLen]) != HeaderVersion[:versionLen] {
		return hdr
	}
	out := make([]byte, 0, len(hdr)-(end-versionLen))
	out = append(out, hdr[:versionLen]...)
	return emptyToNil(append(out, hdr[end:]...))
}

// HeaderStatus returns the status on a block's first line, such as "408 Request Timeout", or "" if there is none.
func HeaderStatus(hdr []byte) string {
	line, _ := CutLine(hdr)
	if len(line) <= versionLen || string(line[:versionLen]) != HeaderVersion[:versionLen] {
		return ""
	}
	return string(bytes.TrimSpace(line[versionLen:]))
}
