package holdfast

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// The limits of the description of an answer: its levels of nesting, and its bytes.
const (
	maxShapeDepth = 3
	maxShapeBytes = 1000
)

// answerShape describes the JSON of a type to the person who answers an ask, as in {"ok": boolean, "tags": [string]}. It
// is empty if the kinds of JSON say as much.
func answerShape(t reflect.Type) string {
	shape := describeShape(t, maxShapeDepth)
	if !strings.ContainsAny(shape, "{[") {
		return ""
	}
	return cutText(shape, maxShapeBytes)
}

func describeShape(t reflect.Type, depth int) string {
	switch kinds := acceptedKinds(t); {
	case kinds == nil:
		return cmp.Or(t.Name(), "any")
	case t.Kind() == reflect.Pointer:
		return describeShape(t.Elem(), depth) + " | null"
	case depth > 0 && kinds[0] == jsonArray:
		return "[" + describeShape(t.Elem(), depth-1) + "]"
	case depth > 0 && t.Kind() == reflect.Struct:
		return "{" + strings.Join(describeFields(t, depth-1), ", ") + "}"
	default:
		return kinds[0]
	}
}

func describeFields(t reflect.Type, depth int) (fields []string) {
	for field := range t.Fields() {
		tag := strings.Split(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous && tag[0] == "" && field.Type.Kind() == reflect.Struct:
			fields = append(fields, describeFields(field.Type, depth)...)
		case !field.IsExported() || tag[0] == "-":
		case slices.Contains(tag[1:], "string"):
			fields = append(fields, fmt.Sprintf("%q: %s", cmp.Or(tag[0], field.Name), jsonString))
		default:
			fields = append(fields, fmt.Sprintf("%q: %s", cmp.Or(tag[0], field.Name), describeShape(field.Type, depth)))
		}
	}
	return fields
}
