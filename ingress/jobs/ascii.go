package jobs

import (
	"bytes"
	"encoding/base64"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The prefix and the suffix of an encoded word, as RFC 2047 defines it.
const wordStart, wordEnd = "=?UTF-8?B?", "?="

// WithASCIIHeaders returns a copy of a delivery whose header values are printable ASCII. A value that already looks encoded
// is encoded again, so that no tenant can impersonate another.
func WithASCIIHeaders(m *record.Message) *record.Message {
	if len(m.Header) == 0 {
		return m
	}
	header := jsapi.BeginHeader(nil, nil)
	for line := range headerLines(m.Header) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		value = trimLeft(value)
		text := string(value)
		if bytes.HasPrefix(value, []byte("=?")) || slices.ContainsFunc(value, isUnprintable) {
			text = wordStart + base64.StdEncoding.EncodeToString(value) + wordEnd
		}
		header = jsapi.AppendHeader(header, string(name), text)
	}
	delivered := *m
	delivered.Header = jsapi.EndHeader(header)
	return &delivered
}

func isUnprintable(c byte) bool { return c < ' ' || c > '~' }
