package journal

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

type kindWords struct{ noun, example string }

// answerKinds returns the kinds of JSON that an ask may accept.
func answerKinds() map[string]kindWords {
	return map[string]kindWords{
		"boolean": {"a boolean", "true"},
		"number":  {"a number", "42"},
		"string":  {"a string", `"text"`},
		"array":   {"an array", "[1,2]"},
		"object":  {"an object", `{"name":"value"}`},
		"null":    {"null", "null"},
	}
}

// checkAccepts is the part of Check for the kinds that an ask accepts.
func checkAccepts(kinds []string) (rejection string) {
	for i, kind := range kinds {
		if _, known := answerKinds()[kind]; !known || slices.Contains(kinds[:i], kind) {
			return badJournal(`invalid "accepts" %.64q: use boolean, number, string, array, object or null, once each`, kind)
		}
	}
	return ""
}

// kindOf returns the kind of a value, or "" if it is not JSON.
func kindOf(value []byte) string {
	if !json.Valid(value) || !utf8.Valid(value) {
		return ""
	}
	switch bytes.TrimSpace(value)[0] {
	case 't', 'f':
		return "boolean"
	case '"':
		return "string"
	case '[':
		return "array"
	case '{':
		return "object"
	case 'n':
		return "null"
	}
	return "number"
}

// CheckAnswer returns an error unless an ask accepts the kind of a value. An ask that names no kind accepts every value.
func (s *Store) CheckAnswer(seq uint64, id string, value []byte) error {
	ask, _ := s.Mailbox(seq).Ask(id)
	if len(ask.Accepts) == 0 {
		return nil
	}
	kind := kindOf(value)
	if slices.Contains(ask.Accepts, kind) {
		return nil
	}
	var nouns []string
	for _, accepted := range ask.Accepts {
		nouns = append(nouns, answerKinds()[accepted].noun)
	}
	given := "not JSON"
	if kind != "" {
		given = answerKinds()[kind].noun
	}
	return fmt.Errorf("the ask %q takes %s, such as %s, but the answer is %s; answer again",
		ask.Name, strings.Join(nouns, " or "), answerKinds()[ask.Accepts[0]].example, given)
}
