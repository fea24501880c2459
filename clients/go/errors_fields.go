package holdfast

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
)

const (
	maxErrorFields    = 3 << 10
	maxFieldDepth     = 12
	maxPathsInWarning = 10
	noFields          = "{}"
)

// WithErrorFields names fields of errors that are stored although they may hold secrets, by their paths in the error's
// JSON, such as "Detail" or "Err.Addr.IP". By default, an error of another module keeps only numbers, booleans and codes,
// and no error keeps credentials.
func WithErrorFields(paths ...string) ClientOption {
	return func(c *Client) { c.errorFields.keep = append(c.errorFields.keep, paths...) }
}

// WithoutErrorFields names further fields of errors that are never stored. A name without dots applies at any depth.
func WithoutErrorFields(paths ...string) ClientOption {
	return func(c *Client) { c.errorFields.omit = append(c.errorFields.omit, paths...) }
}

// causeFields returns the JSON object of an error's cause, as far as it is safe to store. It returns {} if the cause
// encodes as no object, or is too large.
func (h jobHost) causeFields(err error) json.RawMessage {
	name, cause := errorType(err)
	r := &redaction{fieldOptions: h.client.errorFields, foreign: map[jsonMember]bool{}}
	r.findForeign(reflect.ValueOf(cause), maxFieldDepth)
	fields := h.redact(r, name, toObject(cause))
	if len(fields) > maxErrorFields {
		h.warn(adviceError{fmt.Errorf("the fields of %s are not stored, because they exceed 3 KiB", name), name})
		return json.RawMessage(noFields)
	}
	return fields
}

// jobErrorFields returns the fields of a handler's error for the job's parent and callers, or nil. If the error is that of
// a failed step or child, it returns the fields of that failure, which an earlier release may have saved.
func (h jobHost) jobErrorFields(err error) json.RawMessage {
	var fields json.RawMessage
	var child *JobError
	var step *StepFailedError
	relay := &redaction{fieldOptions: h.client.errorFields}
	switch _, cause := errorType(err); {
	case cause != nil:
		fields = h.causeFields(err)
	case errors.As(err, &child):
		fields = h.redact(relay, "holdfast.JobError", toObject(child.Fields()))
	case errors.As(err, &step):
		fields = h.redact(relay, step.Type, toObject(step.Fields))
	}
	members := jsonMembers(fields)
	if len(members) == 0 {
		return nil
	}
	return json.RawMessage(toJSON(members))
}

// redact filters a JSON object, and warns once of the fields that it leaves out.
func (h jobHost) redact(r *redaction, typeName string, object json.RawMessage) json.RawMessage {
	fields := r.filter(fieldPlace{}, object)
	if paths := slices.Compact(slices.Sorted(slices.Values(r.omitted))); len(paths) > 0 {
		var roots []string
		for _, path := range paths {
			root, _, _ := strings.Cut(path, ".")
			roots = append(roots, root)
		}
		if len(paths) > maxPathsInWarning {
			paths = append(paths[:maxPathsInWarning], "...")
		}
		advice := fmt.Errorf("fields of %s are not stored, because they may hold secrets: %s; "+
			"to store one, name it in the client's option WithErrorFields", typeName, strings.Join(paths, ", "))
		h.warn(adviceError{advice, fmt.Sprint(typeName, slices.Compact(roots))})
	}
	if fields == nil {
		return json.RawMessage(noFields)
	}
	return fields
}

// toObject returns a value as a JSON object, or {} if it encodes as none.
func toObject(value any) json.RawMessage {
	var object []byte
	invalid := catchPanic(func() (err error) {
		object, err = json.Marshal(value)
		return err
	})
	if invalid != nil || object[0] != '{' {
		return json.RawMessage(noFields)
	}
	return object
}

// findForeign records the members of each error of a dependency that a value is, holds or embeds.
func (r *redaction) findForeign(value reflect.Value, depth int) {
	if !value.IsValid() || depth == 0 {
		return
	}
	if value.CanInterface() && isForeignError(value.Type()) {
		if value.CanAddr() {
			value = value.Addr() // for a MarshalJSON on the pointer
		}
		for name, member := range jsonMembers(toObject(value.Interface())) {
			r.foreign[jsonMember{name, string(member)}] = true
		}
		return
	}
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		r.findForeign(value.Elem(), depth-1)
	case reflect.Struct:
		for i := range value.NumField() {
			field := value.Type().Field(i)
			if field.Tag.Get("json") != "-" && (field.IsExported() || field.Anonymous) {
				r.findForeign(value.Field(i), depth-1)
			}
		}
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, item := range value.Seq2() {
			r.findForeign(item, depth-1)
		}
	default: // a scalar holds no error
	}
}

// isForeignError reports whether a type is an error that is declared outside the application and this library.
func isForeignError(t reflect.Type) bool {
	if t.PkgPath() == "" || t.Kind() == reflect.Interface || !reflect.PointerTo(t).Implements(reflect.TypeFor[error]()) {
		return false
	}
	build, _ := debug.ReadBuildInfo()
	isOurs := strings.HasPrefix(t.PkgPath()+"/", reflect.TypeFor[Client]().PkgPath()+"/")
	return !isOurs && !isApplication(t.PkgPath(), build)
}

// isApplication reports whether a package is in the program's main module, or in another module of its repository.
func isApplication(pkg string, build *debug.BuildInfo) bool {
	pkg = strings.TrimSuffix(pkg, "_test")
	if pkg == "main" || pkg == "command-line-arguments" {
		return true
	} else if build == nil {
		return false
	}
	owner := &debug.Module{}
	for _, module := range slices.Concat(build.Deps, []*debug.Module{&build.Main}) {
		if strings.HasPrefix(pkg+"/", module.Path+"/") && len(module.Path) > len(owner.Path) {
			owner = module
		}
	}
	// A module that only a replace directive supplies has a placeholder as its version. The fork of a dependency has not.
	isUnpublished := owner.Version == "v0.0.0" || owner.Version == "v0.0.0-00010101000000-000000000000"
	return owner == &build.Main || owner.Version == "(devel)" || (owner.Replace != nil && isUnpublished)
}

// mergeFields returns a JSON object with the members of both objects. If a name is in both, the second takes precedence.
func mergeFields(first, second json.RawMessage) json.RawMessage {
	members := jsonMembers(first)
	if len(members) == 0 {
		return second
	}
	_ = json.Unmarshal(second, &members) // the library has encoded it
	return json.RawMessage(toJSON(members))
}
