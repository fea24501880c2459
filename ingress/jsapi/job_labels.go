package jsapi

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// LevelLabels is the feature level from which jobs have labels.
	LevelLabels = 17
	// MaxJobLabels is the most labels of a job or a selection.
	MaxJobLabels = 4
	// MaxLabelName is the most bytes of a label's name.
	MaxLabelName = 32
	// MaxLabelValue is the most bytes of a label's value.
	MaxLabelValue = 255
	// MaxCountedByLabel is the most jobs that one request counts by label.
	MaxCountedByLabel = 100_000
)

// Labels are the labels of a job, or those that a request selects, as a JSON object of strings. That is also the value of
// HdrJobLabels. The zero value has none.
//
// A conversion and UnmarshalJSON do not validate the text. The methods accept any text, and ParseLabels checks it.
type Labels string

// NewLabels validates labels. An empty map gives the zero value.
func NewLabels(values map[string]string) (Labels, error) {
	if len(values) > MaxJobLabels {
		return "", fmt.Errorf("there are %d labels: use at most %d", len(values), MaxJobLabels)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if err := CheckLabelName(name); err != nil {
			return "", err
		}
		if err := CheckLabelValue(name, values[name]); err != nil {
			return "", err
		}
	}
	if len(values) == 0 {
		return "", nil
	}
	text, err := json.Marshal(values, json.Deterministic(true))
	return Labels(text), err
}

// ParseLabels is NewLabels for a JSON object. Their errors have no values, because a queue shows its last rejection.
func ParseLabels(text []byte) (Labels, error) {
	var values map[string]string
	switch err := json.Unmarshal(text, &values); {
	case errors.Is(err, jsontext.ErrDuplicateName):
		return "", errors.New("a label is repeated: give each name one value")
	case err != nil || values == nil:
		return "", errors.New(`it is not a JSON object of strings: use a form such as {"order":"17"}`)
	}
	return NewLabels(values)
}

// CheckLabelName returns an error if a label cannot have this name.
func CheckLabelName(name string) error {
	isInvalid := func(r rune) bool {
		return r > unicode.MaxASCII || (!unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-.", r))
	}
	if name == "" || len(name) > MaxLabelName || strings.ContainsFunc(name, isInvalid) {
		return fmt.Errorf(`the label name %.64q is invalid: use 1 to %d ASCII letters, digits, "_", "-" and "."`,
			name, MaxLabelName)
	}
	return nil
}

// CheckLabelValue returns an error if the label with this name cannot have a value.
func CheckLabelValue(name, value string) error {
	switch {
	case value == "" || len(value) > MaxLabelValue:
		return fmt.Errorf("the value of the label %q has %d bytes: use 1 to %d", name, len(value), MaxLabelValue)
	case !utf8.ValidString(value):
		return fmt.Errorf("the value of the label %q is not valid UTF-8: encode it, for example in hex", name)
	case strings.ContainsFunc(value, unicode.IsControl):
		return fmt.Errorf("the value of the label %q has a control character: remove or encode it", name)
	}
	return nil
}

// LabelsOf returns the labels in a value of HdrJobLabels, without validating them.
func LabelsOf(header []byte) Labels {
	if bytes.IndexByte(header, '"') < 0 {
		return ""
	}
	return Labels(header)
}

// All yields the names and the values.
func (l Labels) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for rest := string(l); ; {
			name, afterName, _ := cutJSONString(rest)
			value, afterValue, found := cutJSONString(afterName)
			if !found || !yield(name, value) {
				return
			}
			rest = afterValue
		}
	}
}

// cutJSONString returns the first string in a JSON text. It allocates only for a string with escapes, which a decoder cannot
// promise. The server reads a job's labels many times.
func cutJSONString(text string) (value, rest string, found bool) {
	start, escaped := strings.IndexByte(text, '"'), false
	for i := start + 1; start >= 0 && i < len(text); i++ {
		switch {
		case text[i] == '\\':
			escaped = true
			i++
		case text[i] != '"':
		case escaped:
			unquoted, err := jsontext.AppendUnquote(nil, text[start:i+1])
			return string(unquoted), text[i+1:], err == nil
		default:
			return text[start+1 : i], text[i+1:], true
		}
	}
	return "", "", false
}

// Get returns the value of a label, or "".
func (l Labels) Get(name string) string {
	for own, value := range l.All() {
		if own == name {
			return value
		}
	}
	return ""
}

// Match reports whether l has all the wanted labels.
func (l Labels) Match(wanted Labels) bool {
	for name, value := range wanted.All() {
		if l.Get(name) != value {
			return false
		}
	}
	return true
}

// With returns l with further labels, which replace those of the same names.
func (l Labels) With(others Labels) (Labels, error) {
	values := maps.Collect(l.All())
	maps.Insert(values, others.All())
	return NewLabels(values)
}

// MarshalJSON implements json.Marshaler. It sorts the labels by name.
func (l Labels) MarshalJSON() ([]byte, error) {
	return json.Marshal(maps.Collect(l.All()), json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
}

// UnmarshalJSON implements json.Unmarshaler.
func (l *Labels) UnmarshalJSON(text []byte) error {
	if string(text) != "null" {
		*l = Labels(text)
	}
	return nil
}

// CheckLabelSelection validates the fields of a request that selects by label, and returns the labels without white space.
func CheckLabelSelection(labels Labels, tenant string, allTenants bool) (Labels, *Error) {
	var problem string
	switch {
	case allTenants && (labels == "" || tenant != ""):
		problem = `"all_tenants" needs "labels", and cannot be combined with "tenant"`
	case labels == "":
		return "", nil
	default:
		valid, err := ParseLabels([]byte(labels))
		if valid != "" {
			return valid, nil
		}
		problem = fmt.Sprintf(`invalid "labels": %v`, cmp.Or(err, errors.New("name at least one, or leave the field out")))
	}
	return "", WithText(CodeBadRequest, problem)
}

// ErrAllTenantsRequired rejects a selection by label that names no tenant, but matches the job of one.
func ErrAllTenantsRequired() *Error {
	return WithText(
		CodeBadRequest,
		"the labels select jobs of a tenant, and other tenants may use the same values: "+
			`name the tenant, or set "all_tenants" (allTenants, AllTenants)`,
	)
}
