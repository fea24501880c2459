package holdfast

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// checkRenames returns an error if JSON that earlier code has written for a T looks as if a field was renamed since: one of
// its objects has an unknown member, and also lacks a field that encoding/json always writes. That field would silently be
// zero. JSON from other programs often looks like that, so only the values of steps are checked.
func checkRenames[T any](data []byte) error {
	if !bytes.ContainsRune(data, '{') {
		return nil
	}
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	if strict.Decode(new(T)) == nil {
		return nil
	}
	parsed, _ := decode[any](data) // the caller reports invalid JSON
	return findRename(reflect.TypeFor[T](), parsed)
}

func findRename(t reflect.Type, value any) error {
	members, isObject := value.(map[string]any)
	var parts []any
	switch kind := t.Kind(); {
	case implements[json.Unmarshaler](t), implements[json.Marshaler](t):
	case kind == reflect.Pointer:
		parts = []any{value}
	case kind == reflect.Slice, kind == reflect.Array:
		parts, _ = value.([]any)
	case kind == reflect.Map:
		parts = slices.Collect(maps.Values(members))
	case kind == reflect.Struct && isObject:
		return findRenamedField(t, members)
	}
	for _, part := range parts {
		if err := findRename(t.Elem(), part); err != nil {
			return err
		}
	}
	return nil
}

func findRenamedField(t reflect.Type, members map[string]any) error {
	fields := jsonFields(t, nil)
	var unknown string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		i := slices.IndexFunc(fields, func(f jsonField) bool { return f.name == name })
		if i < 0 {
			i = slices.IndexFunc(fields, func(f jsonField) bool { return strings.EqualFold(f.name, name) })
		}
		if i < 0 {
			unknown = cmp.Or(unknown, name)
			continue
		}
		fields[i].isRequired = false
		if err := findRename(fields[i].kind, members[name]); err != nil {
			return err
		}
	}
	missing := slices.IndexFunc(fields, func(f jsonField) bool { return f.isRequired })
	if unknown == "" || missing < 0 {
		return nil
	}
	return fmt.Errorf("it has the unknown field %[1]q and lacks %[2]q of %[3]s; if the field was renamed, tag it with "+
		"`json:%[1]q`, and otherwise tag the new field with omitzero", unknown, fields[missing].name, t)
}

// A jsonField is a field of a struct under its name in JSON.
type jsonField struct {
	name       string
	kind       reflect.Type
	isRequired bool
}

// jsonFields returns the fields of a struct, followed by those of its embedded structs. outer has the structs that embed it.
func jsonFields(t reflect.Type, outer []reflect.Type) []jsonField {
	var own, promoted []jsonField
	outer = append(outer, t)
	for field := range t.Fields() {
		tag := field.Tag.Get("json")
		name, options, _ := strings.Cut(tag, ",")
		kind, isPointer := field.Type, field.Type.Kind() == reflect.Pointer
		if isPointer {
			kind = kind.Elem()
		}
		switch {
		case tag == "-":
		case field.Anonymous && name == "" && kind.Kind() == reflect.Struct:
			if slices.Contains(outer, kind) {
				continue
			}
			for _, inner := range jsonFields(kind, outer) {
				inner.isRequired = inner.isRequired && !isPointer
				promoted = append(promoted, inner)
			}
		case field.IsExported():
			isOptional := isPointer || strings.Contains(options, "omitempty") || strings.Contains(options, "omitzero")
			own = append(own, jsonField{cmp.Or(name, field.Name), kind, !isOptional})
		}
	}
	for _, field := range promoted {
		if i := slices.IndexFunc(own, func(f jsonField) bool { return f.name == field.name }); i < 0 {
			own = append(own, field)
		}
	}
	return own
}
