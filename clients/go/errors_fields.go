package holdfast

import (
	"encoding/json"
	"errors"
	"maps"
	"regexp"
)

const (
	maxErrorFields = 3 << 10
	noFields       = "{}"
)

// credentialPattern matches the JSON members that must not leave a worker. The errors of HTTP clients may hold the whole
// request.
var credentialPattern = regexp.MustCompile(`(?i)"[\w-]*(authorization|cookie|password|api[-_]?key)":`)

// ownFields returns an error value as a JSON object. It returns {} if the value encodes as no object, or is too large.
func ownFields(cause any) json.RawMessage {
	var fields []byte
	invalid := catchPanic(func() (err error) {
		fields, err = json.Marshal(cause)
		return err
	})
	if invalid != nil || fields[0] != '{' || len(fields) > maxErrorFields {
		return json.RawMessage(noFields)
	}
	return fields
}

// jobErrorFields returns the fields of a handler's error, without credentials, for the job's parent and callers. If the
// error is that of a failed step or child, it returns the fields of that failure.
func jobErrorFields(err error) json.RawMessage {
	var fields json.RawMessage
	var child *JobError
	var step *StepFailedError
	switch _, cause := errorType(err); {
	case cause != nil:
		fields = ownFields(cause)
	case errors.As(err, &child):
		fields = child.Fields()
	case errors.As(err, &step):
		fields = step.Fields
	}
	members, _ := decode[map[string]json.RawMessage](fields)
	maps.DeleteFunc(members, func(name string, value json.RawMessage) bool {
		return credentialPattern.MatchString(toJSON(name) + ":" + string(value))
	})
	if len(members) == 0 {
		return nil
	}
	return json.RawMessage(toJSON(members))
}

// mergeFields returns a JSON object with the members of both objects. If a name is in both, the second takes precedence.
func mergeFields(first, second json.RawMessage) json.RawMessage {
	members, _ := decode[map[string]json.RawMessage](first)
	if len(members) == 0 {
		return second
	}
	_ = json.Unmarshal(second, &members) // the library has encoded it
	return json.RawMessage(toJSON(members))
}
