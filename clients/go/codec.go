package holdfast

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
)

// decodeCheckOf returns a function that checks whether the JSON of a T can be decoded again. That fails for a value in a
// field of an interface type, such as fmt.Stringer. The check costs nothing unless T has such a field.
func decodeCheckOf[T any]() func([]byte) error {
	t := reflect.TypeFor[T]()
	suspect := t.Kind() != reflect.Interface && holdsInterface(t, 1)
	return func(data []byte) error {
		if !suspect {
			return nil
		} else if _, err := decode[T](data); err != nil {
			return fmt.Errorf("a worker could not decode them; use a concrete type, or add UnmarshalJSON: %w", err)
		}
		return nil
	}
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// A selector is one step of a path into a value: a field, a map key or a list position. The zero value stands for the
// step through a pointer or an interface.
type selector struct {
	field    string
	key      reflect.Value
	position int // counts from 1
}

func (s selector) String() string {
	switch {
	case s.field != "":
		return "." + s.field
	case s.key.IsValid():
		return fmt.Sprintf("[%.40q]", fmt.Sprint(s.key))
	case s.position > 0:
		return fmt.Sprintf("[%d]", s.position-1)
	}
	return ""
}

// eachElement visits the elements of a pointer, an interface, a list or a struct that encoding/json would encode.
func eachElement(v reflect.Value, visit func(reflect.Value, selector)) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		visit(v.Elem(), selector{})
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			visit(v.Index(i), selector{position: i + 1})
		}
	case reflect.Struct:
		for i := range v.NumField() {
			switch field := v.Type().Field(i); {
			case field.Tag.Get("json") == "-":
			case field.Anonymous && field.Type.Kind() == reflect.Struct: // its fields count as those of v
				eachElement(v.Field(i), visit)
			case field.Anonymous, field.IsExported():
				visit(v.Field(i), selector{field: field.Name})
			}
		}
	default:
	}
}

// decode reads JSON. Empty data is the zero value. Where T has the type any, an integer that a float64 would round becomes
// an int64, or beyond that range a json.Number.
func decode[T any](data []byte) (T, error) {
	var value T
	if len(data) == 0 {
		return value, nil
	}
	if factsOf(reflect.TypeFor[T]()).holdsInterface && hasLongNumber(data) {
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.UseNumber()
		err := decoder.Decode(&value)
		// The offset is 0 after invalid JSON.
		if end := decoder.InputOffset(); end > 0 && len(bytes.Trim(data[end:], jsonSpace)) == 0 {
			convertNumbers(reflect.ValueOf(&value))
			return value, err
		}
		var invalid T
		err = json.Unmarshal(data, &invalid) // for its error
		return invalid, err
	}
	// json.Unmarshal validates the data in a pass of its own. These options skip that pass, and differ only in their errors.
	if jsonv2.Unmarshal(data, &value, json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false)) == nil {
		return value, nil
	}
	var again T
	err := json.Unmarshal(data, &again)
	return again, err
}

const jsonSpace = " \t\r\n"

// typeFacts say which passes over the JSON of a type are needed.
type typeFacts struct {
	holdsInterface bool
	// mayLoseContent is set if a part of a value may be a struct that is encoded as {}.
	mayLoseContent bool
}

var knownTypes sync.Map //nolint:gochecknoglobals // a cache from reflect.Type to typeFacts

func factsOf(t reflect.Type) typeFacts {
	known, _ := knownTypes.Load(t)
	facts, ok := known.(typeFacts)
	if !ok {
		facts.holdsInterface = holdsInterface(t, 0)
		facts.mayLoseContent = facts.holdsInterface ||
			holdsType(t, func(part reflect.Type) bool { return checkFields(part) != nil }, map[reflect.Type]bool{})
		knownTypes.Store(t, facts)
	}
	return facts
}

// largeIntegerHint returns an explanation if a handler panicked because it asserted that a large integer is a float64.
func largeIntegerHint(panicked any) string {
	if err, ok := panicked.(*runtime.TypeAssertionError); ok && (strings.HasSuffix(err.Error(), "is int64, not float64") ||
		strings.HasSuffix(err.Error(), "is json.Number, not float64")) {
		return " (an integer that a float64 would round keeps its value; decode it into a float64 to round it)"
	}
	return ""
}

// hasLongNumber reports whether data has 16 digits in a row, which a float64 may not represent exactly.
func hasLongNumber(data []byte) bool {
	const length = 16
	for end := length; end <= len(data); {
		start := end
		for start > end-length && data[start-1] >= '0' && data[start-1] <= '9' {
			start--
		}
		if start == end-length {
			return true
		}
		end = start + length
	}
	return false
}

// holdsInterface reports whether t is or contains an interface type with at least the given number of methods.
func holdsInterface(t reflect.Type, methods int) bool {
	matches := func(part reflect.Type) bool { return part.Kind() == reflect.Interface && part.NumMethod() >= methods }
	return holdsType(t, matches, map[reflect.Type]bool{})
}

// holdsType reports whether t is or contains a type that matches.
func holdsType(t reflect.Type, matches func(reflect.Type) bool, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return holdsType(t.Elem(), matches, seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if (field.IsExported() || field.Anonymous) && holdsType(field.Type, matches, seen) {
				return true
			}
		}
	default:
	}
	return matches(t)
}

// convertNumbers replaces each json.Number that a decoder has put into an interface.
func convertNumbers(v reflect.Value) {
	switch {
	case !v.IsValid(), implements[json.Unmarshaler](v.Type()):
	case v.Type() == reflect.TypeFor[map[string]any]() && v.CanInterface():
		withExactNumbers(v.Interface())
	case v.Kind() == reflect.Interface && v.CanSet() && !v.IsNil() && v.Elem().Type() == reflect.TypeFor[json.Number]():
		v.Set(reflect.ValueOf(exactNumber(v.Elem().String())))
	case v.Kind() == reflect.Map:
		for key, value := range v.Seq2() {
			settable := reflect.New(value.Type()).Elem()
			settable.Set(value)
			convertNumbers(settable)
			v.SetMapIndex(key, settable)
		}
	default:
		eachElement(v, func(element reflect.Value, _ selector) { convertNumbers(element) })
	}
}

// withExactNumbers is convertNumbers without reflection, for a value that a decoder has put into an any. It changes maps
// and slices in place.
func withExactNumbers(value any) any {
	switch v := value.(type) {
	case json.Number:
		return exactNumber(v.String())
	case map[string]any:
		for key, element := range v {
			v[key] = withExactNumbers(element)
		}
	case []any:
		for i, element := range v {
			v[i] = withExactNumbers(element)
		}
	}
	return value
}

// exactNumber converts a JSON number to a float64. If that would round an integer, it returns an int64 or a json.Number.
func exactNumber(text string) any {
	float, err := strconv.ParseFloat(text, 64)
	same := err == nil && (strings.ContainsAny(text, ".eE") || strconv.FormatFloat(float, 'f', -1, 64) == text)
	if integer, err := strconv.ParseInt(text, 10, 64); err == nil && (!same || int64(float) != integer) {
		return integer
	}
	if same {
		return float
	}
	return json.Number(text)
}
