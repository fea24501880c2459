package output

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"
)

// Header carries the lines of a worker's reply.
const Header = "X-Holdfast-Output"

const (
	maxHeader = 512 << 10 // of JSON
	maxValue  = 64 << 10
	maxTopic  = 255
	// keySize is the length of a line's key: 9 bytes in base64.
	keySize     = 12
	keyAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	// maxTime is the end of the year 9999 in Unix milliseconds. Not every language can represent a later time.
	maxTime = 253_402_300_799_999
)

const (
	typeVoid = "void"
	typeGap  = "gap"
	topicLog = "log"
)

// batch is the content of a Header.
type batch struct {
	At    uint64     `json:"at"`
	Lines []sentLine `json:"lines"`
	Keep  []string   `json:"keep"`
}

// sentLine is a line as a worker sends it.
type sentLine struct {
	Type  string          `json:"type"`
	Topic string          `json:"topic"`
	Step  string          `json:"step"`
	Value json.RawMessage `json:"value"`
	Once  string          `json:"once"`
	Level string          `json:"level"`
	Time  float64         `json:"time"`
}

// parseHeader decodes the value of a Header. If that is invalid, it returns the reason for a gap.
func parseHeader(value []byte) (b batch, reason string) {
	if len(value) > base64.StdEncoding.EncodedLen(maxHeader) {
		return b, "the header " + Header + " has more than 512 KiB of JSON"
	}
	text, err := base64.StdEncoding.AppendDecode(nil, value)
	if err != nil || json.Unmarshal(text, &b) != nil {
		return batch{}, "the header " + Header + " is not the base64 of the protocol's JSON"
	}
	return b, ""
}

// ValidTopic reports whether lines may have a topic.
func ValidTopic(topic string) bool {
	return topic != "" && len(topic) <= maxTopic &&
		!strings.ContainsFunc(topic, func(r rune) bool { return r <= ' ' || r == 0x7f })
}

// check validates a line with a value. If that is invalid, it returns the reason for a gap.
func (l *sentLine) check() (reason string) {
	switch {
	case l.Type != "":
		return "a line has an unknown type"
	case !ValidTopic(l.Topic):
		return "a topic must have 1 to 255 bytes, without spaces or control characters"
	case len(l.Value) > maxValue || !utf8.Valid(l.Value):
		return "a value must have at most 64 KiB of JSON in UTF-8"
	case len(l.Step) > maxOpenBytes:
		return reasonSteps
	case l.Once != "" && (len(l.Once) != keySize || strings.Trim(l.Once, keyAlphabet) != ""):
		return `"once" must have 12 characters of base64`
	case l.Topic == topicLog:
		return l.checkLog()
	}
	return ""
}

func (l *sentLine) checkLog() (reason string) {
	switch {
	case len(l.Value) == 0 || l.Value[0] != '"':
		return "the value of a log line must be a string"
	case !slices.Contains([]string{"", "debug", "info", "warn", "error"}, l.Level):
		return "a level must be debug, info, warn or error"
	case l.Time < 0 || l.Time > maxTime:
		return "a time must be in Unix milliseconds"
	}
	return ""
}

// hasScope reports whether a line with a value can become void.
func (l *sentLine) hasScope() bool { return l.Topic != topicLog && l.Once == "" }

// complete returns a valid line with a value as it is stored.
func (l *sentLine) complete(attempt, nowMillis uint64) Line {
	line := Line{Topic: l.Topic, Step: l.Step, Value: l.Value}
	if line.Value == nil {
		line.Value = []byte("null")
	}
	if l.Topic == topicLog {
		line.Level = cmp.Or(l.Level, "info")
		line.Time = cmp.Or(uint64(l.Time), nowMillis)
		line.Attempt = attempt
	}
	return line
}
