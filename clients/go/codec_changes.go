package holdfast

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"unicode/utf8"
)

// encodeArgs returns the JSON of a job's arguments. It rejects those whose content would be lost, or that a worker could
// not decode.
func (t *Task[A, R]) encodeArgs(c *Client, job *Request, args *A) ([]byte, error) {
	data, changed, err := encodeAndInspect(args)
	if err != nil {
		return nil, err
	}
	if changed != nil && job.resumed { // the map's other children may have run
		changed.losesContent = false
	}
	if err := t.checkDecodes(data); err != nil {
		changed = &jsonChange{cause: err, losesContent: true}
	}
	return data, c.checkInput(&t.template, "the arguments", changed)
}

// encodeInput returns the JSON of a signal or a message. The parameter what names it in a warning.
func (c *Client) encodeInput(task *Request, what string, value any) ([]byte, error) {
	data, changed, err := encodeAndInspect(value)
	if err != nil {
		return nil, err
	}
	return data, c.checkInput(task, what, changed)
}

// checkInput rejects a change that loses content, because the sender can still react. It warns of any other. changed may
// be nil.
func (c *Client) checkInput(task *Request, what string, changed *jsonChange) error {
	switch {
	case changed == nil:
	case c.rejectsChanges, changed.losesContent:
		return changed.explain()
	default:
		c.warnOfChange(task, what, changed)
	}
	return nil
}

// encodeValue returns the JSON of a task's result, step or output. The parameter what names it in a warning. Only a
// test client rejects a value that JSON changes, because a job must not fail and repeat its work for that reason.
func (c *Client) encodeValue(task *Request, what string, value any) ([]byte, error) {
	data, changed, err := encodeAndInspect(value)
	switch {
	case changed == nil:
	case c.rejectsChanges:
		return nil, changed.explain()
	default:
		c.warnOfChange(task, what, changed)
	}
	return data, err
}

func (c *Client) warnOfChange(task *Request, what string, changed *jsonChange) {
	type changedTask struct{ queue, name string }
	if _, repeated := c.warnedOnce.LoadOrStore(changedTask{task.Queue, task.Task}, true); !repeated {
		c.log().Warn("holdfast: JSON changes "+what, "queue", task.Queue, "task", task.Task, "change", changed.explain())
	}
}

// A jsonChange is a part of a value that encoding/json silently alters or drops.
type jsonChange struct {
	// path leads from the value to the part, as in .Items[2].Name.
	path         string
	cause        error
	losesContent bool
}

func (c *jsonChange) explain() error {
	if c.path == "" {
		return c.cause
	}
	return fmt.Errorf("at %s, %w", c.path, c.cause)
}

// encodeAndInspect returns the JSON of a value, and the change that the encoding has made to it, or nil.
func encodeAndInspect(value any) ([]byte, *jsonChange, error) {
	data, err := json.Marshal(value)
	if err != nil || value == nil {
		return data, nil, err
	}
	// Each change leaves one of these traces, so most values need no inspection. An invalid byte becomes U+FFFD.
	if bytes.Contains(data, []byte("\ufffd")) ||
		(factsOf(reflect.TypeOf(value)).mayLoseContent && bytes.Contains(data, []byte("{}"))) {
		return data, findChange(reflect.ValueOf(value), 0), nil
	}
	return data, nil, nil
}

// isPlainJSON reports whether a value has only valid text and the types that decoding into an any yields. It spares
// findChange the reflection on a webhook's body.
func isPlainJSON(value any, depth int) bool {
	switch v := value.(type) {
	case nil, bool, float64, int, int64:
	case string:
		return utf8.ValidString(v)
	case []any:
		return depth < maxDepth && !slices.ContainsFunc(v, func(element any) bool { return !isPlainJSON(element, depth+1) })
	case map[string]any:
		for key, element := range v {
			if depth >= maxDepth || !utf8.ValidString(key) || !isPlainJSON(element, depth+1) {
				return false
			}
		}
	default:
		return false
	}
	return true
}

// maxDepth ends the inspection of a cycle through fields that encoding/json leaves out.
const maxDepth = 64

// findChange finds a string that is not UTF-8, or a struct whose content is all in unexported fields. It prefers a change
// that loses content.
func findChange(v reflect.Value, depth int) (found *jsonChange) {
	if !v.IsValid() || depth > maxDepth || needsNoInspection(v, depth) {
		return nil
	}
	check := func(element reflect.Value, at selector) {
		if found != nil && found.losesContent {
			return
		}
		if next := findChange(element, depth+1); next != nil && (found == nil || next.losesContent) {
			next.path = at.String() + next.path
			found = next
		}
	}
	switch v.Kind() {
	case reflect.String:
		return changeOfString(v.String())
	case reflect.Map:
		for key, value := range v.Seq2() {
			check(key, selector{})
			check(value, selector{key: key})
		}
	case reflect.Struct:
		found = changeOfStruct(v)
	default:
	}
	eachElement(v, check)
	if found != nil && holdsNoData(v.Type()) {
		found.losesContent = false
	}
	return found
}

func needsNoInspection(v reflect.Value, depth int) bool {
	return implements[json.Marshaler](v.Type()) || implements[encoding.TextMarshaler](v.Type()) ||
		(v.Kind() == reflect.Map && v.CanInterface() && isPlainJSON(v.Interface(), depth))
}

func changeOfString(text string) *jsonChange {
	if utf8.ValidString(text) {
		return nil
	}
	return &jsonChange{cause: fmt.Errorf("a string of %d bytes is not UTF-8, so its invalid bytes become U+FFFD; "+
		"use []byte, or strings.ToValidUTF8", len(text)), losesContent: true}
}

func changeOfStruct(v reflect.Value) *jsonChange {
	err := checkFields(v.Type())
	switch {
	case err == nil || v.IsZero():
		return nil
	case implements[error](v.Type()):
		err = fmt.Errorf("the error %s has no exported field, so it becomes {}; send the text of its Error method", v.Type())
	case holdsNoData(v.Type()):
		err = fmt.Errorf(`%s has no exported field, so it becomes {}; tag its field with json:"-"`, v.Type())
	default:
		err = fmt.Errorf(`%w, or tag the field that holds it with json:"-"`, err)
	}
	return &jsonChange{cause: err, losesContent: true}
}

// holdsNoData reports whether values of a type are no part of a job's data, like errors, locks and loggers. Losing their
// content is only worth a warning.
func holdsNoData(t reflect.Type) bool {
	isLock := t.PkgPath() == "sync" && implements[sync.Locker](t)
	return implements[error](t) || isLock ||
		slices.Contains([]string{"context", "database/sql", "log", "log/slog"}, t.PkgPath())
}
