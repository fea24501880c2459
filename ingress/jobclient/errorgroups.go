package jobclient

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
)

const (
	// GroupIDLength is the number of hex digits in the ID of an ErrorGroup.
	GroupIDLength = 12
	// maxComparedBytes is how much of an error decides its group, not counting its values.
	maxComparedBytes = 1 << 10
	// minHexLength is the length from which a word of the letters a to f is an ID.
	minHexLength = 8
)

// ErrorGroup describes failures that have the same reason, and errors that differ only in their values. A value is a word
// with a digit, an email address, a URL or a hexadecimal ID, but not an HTTP status. Stacks are left out.
type ErrorGroup struct {
	// ID depends on nothing but the reason and the error, so it selects the same failures in any search.
	ID     string `json:"id"`
	Reason string `json:"reason"`
	// Error has a * in place of each value that differs within the group.
	Error string `json:"error"`
	Count int    `json:"count"`

	parts []string // see splitError
}

// ErrorGroups counts failures by group. The zero value is empty.
type ErrorGroups struct {
	byID map[string]*ErrorGroup
	all  []*ErrorGroup
}

// Add counts a failure, and returns the ID of its group.
func (g *ErrorGroups) Add(reason, text string) string {
	parts := splitError(text)
	id := groupID(reason, parts)
	group := g.byID[id]
	if group == nil {
		if g.byID == nil {
			g.byID = make(map[string]*ErrorGroup)
		}
		group = &ErrorGroup{ID: id, Reason: strings.Clone(reason)}
		for _, part := range parts {
			group.parts = append(group.parts, strings.Clone(part)) // so that the message can be freed
		}
		g.byID[id], g.all = group, append(g.all, group)
	}
	for i := range min(len(parts), len(group.parts)) {
		if group.parts[i] != parts[i] {
			group.parts[i] = "*"
		}
	}
	group.Count++
	return id
}

// List returns the groups, largest first. Those of equal size are in the order of their first failures.
func (g *ErrorGroups) List() []ErrorGroup {
	list := make([]ErrorGroup, len(g.all))
	for i, group := range g.all {
		list[i] = ErrorGroup{ID: group.ID, Reason: group.Reason, Error: strings.Join(group.parts, ""), Count: group.Count}
	}
	slices.SortStableFunc(list, func(a, b ErrorGroup) int { return b.Count - a.Count })
	return list
}

// ErrorGroupID returns the ID of the group that a failure belongs to.
func ErrorGroupID(reason, text string) string { return groupID(reason, splitError(text)) }

func groupID(reason string, parts []string) string {
	key := []byte(reason)
	for i := 0; i < len(parts); i += 2 {
		key = append(append(key, 0), parts[i]...)
	}
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:GroupIDLength/2])
}

// splitError returns the start of an error as fixed text at the even indexes, and the values between them at the odd ones.
func splitError(text string) []string { return splitValues(errortext.Summary(text), isHTTPStatus) }

// splitValues is splitError for any text. isFixed reports which words count as fixed text although they look like values.
func splitValues(text string, isFixed func(text string, start, end int) bool) (parts []string) {
	compared, start, at := 0, 0, 0
	for at < len(text) && compared < maxComparedBytes {
		word := text[at:]
		if end := strings.IndexFunc(word, separatesWords); end >= 0 {
			word = word[:end]
		}
		if value := strings.TrimRight(word, ".:!?"); isValue(value) && !isFixed(text, at, at+len(value)) {
			parts = append(parts, text[start:at], value)
			at += len(value)
			start = at
			continue
		}
		_, separator := utf8.DecodeRuneInString(text[at+len(word):])
		at, compared = at+len(word)+separator, compared+len(word)+separator
	}
	return append(parts, text[start:at])
}

// separatesWords includes the East Asian scripts, which put no spaces around a number.
func separatesWords(r rune) bool {
	const firstEastAsian = 0x2e80
	return unicode.IsSpace(r) || r >= firstEastAsian || strings.ContainsRune("\"'`()[]{}<>,;=", r)
}

func isValue(word string) bool {
	if strings.Contains(word, "@") || strings.Contains(word, "://") {
		return true
	}
	if strings.HasSuffix(word, "Error") || strings.HasSuffix(word, "Exception") { // a type, such as S3UploadError
		return false
	}
	isHex := len(word) >= minHexLength && strings.Trim(word, "abcdefABCDEF") == ""
	return strings.ContainsFunc(word, unicode.IsDigit) ||
		isHex
}
