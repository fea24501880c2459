package holdfast

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
)

// The kinds of JSON that an ask may accept.
const (
	jsonBoolean = "boolean"
	jsonNumber  = "number"
	jsonString  = "string"
	jsonArray   = "array"
	jsonObject  = "object"
	jsonNull    = "null"
)

// acceptedKinds returns the kinds of JSON that stand for a value of a type, or nil if the type does not tell.
func acceptedKinds(t reflect.Type) []string {
	if t.Kind() == reflect.Pointer && t.Elem().Kind() != reflect.Pointer {
		kinds := acceptedKinds(t.Elem())
		if kinds == nil || slices.Contains(kinds, jsonNull) {
			return kinds
		}
		return append(kinds, jsonNull)
	}
	switch zero := reflect.New(t); zero.Interface().(type) {
	case json.Unmarshaler, encoding.TextUnmarshaler, *json.Number:
		return nil
	default:
		return kindsOfPlain(zero.Elem())
	}
}

func kindsOfPlain(zero reflect.Value) []string {
	switch kind := zero.Kind(); {
	case kind == reflect.Bool:
		return []string{jsonBoolean}
	case zero.CanInt(), zero.CanUint(), zero.CanFloat():
		return []string{jsonNumber}
	case kind == reflect.String:
		return []string{jsonString}
	case kind == reflect.Struct:
		return []string{jsonObject}
	case kind == reflect.Map:
		return []string{jsonObject, jsonNull}
	case kind == reflect.Array:
		return []string{jsonArray}
	case kind == reflect.Slice && zero.Type().Elem().Kind() != reflect.Uint8: // bytes are base64
		return []string{jsonArray, jsonNull}
	}
	return nil
}
