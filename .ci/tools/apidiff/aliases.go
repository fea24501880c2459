package main

import (
	"fmt"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// The library rejects a type that moved to an internal package and left an alias, and then compares none of its members.
// This file compares them: it lists both APIs with each moved type under the name of its alias.

var (
	changed   = regexp.MustCompile(`: changed from (.*) to (.*)$`)
	qualified = regexp.MustCompile(`[\w./-]+\.\w+`)
)

// aboutMovedType reports whether a message of the library may be caused by a moved type alone.
func aboutMovedType(message string) bool {
	sides := changed.FindStringSubmatch(message)
	return sides != nil && (sides[1] == sides[2] || strings.Contains(sides[2], "/internal/"))
}

// missingDeclarations returns the declarations of released that current lacks.
func missingDeclarations(released, current *apidiff.Module) []string {
	have := declarations(current)
	return slices.DeleteFunc(declarations(released), func(line string) bool {
		_, found := slices.BinarySearch(have, line)
		return found
	})
}

// declarations returns one line for each exported name, field and method, in order.
func declarations(module *apidiff.Module) []string {
	var lines []string
	targets, public := map[string]string{}, map[string]string{}
	for _, pkg := range module.Packages {
		for _, name := range pkg.Scope().Names() {
			object, path := pkg.Scope().Lookup(name), pkg.Path()+"."+name
			_, isType := object.(*types.TypeName)
			switch target := types.Unalias(object.Type()); {
			case !object.Exported():
			case !isType:
				lines = append(lines, path+" "+typeText(object.Type()))
			case target != object.Type() && !strings.Contains(target.String(), "/internal/"):
				targets[path] = target.String()
			default:
				public[target.String()] = path
				lines = append(lines, members(path, target)...)
			}
		}
	}
	for i, line := range lines {
		lines[i] = qualified.ReplaceAllStringFunc(line, func(name string) string {
			if target, ok := targets[name]; ok {
				return target
			}
			if alias, ok := public[name]; ok {
				return alias
			}
			return name
		})
	}
	slices.Sort(lines)
	return lines
}

// members returns the lines of a type. An interface is one line, because a new method breaks its implementations.
func members(path string, t types.Type) []string {
	var lines, methods []string
	receiver := types.Type(types.NewPointer(t))
	switch under := t.Underlying().(type) {
	case *types.Interface:
		receiver = t
	case *types.Struct:
		for field := range under.Fields() {
			if field.Exported() {
				lines = append(lines, fmt.Sprintf("%s field %s %s", path, field.Name(), typeText(field.Type())))
			}
		}
	default:
		lines = append(lines, path+" is "+typeText(under))
	}
	if types.Comparable(t) {
		lines = append(lines, path+" is comparable")
	}
	for m := range types.NewMethodSet(receiver).Methods() {
		if m.Obj().Exported() {
			methods = append(methods, fmt.Sprintf("%s method %s %s", path, m.Obj().Name(), typeText(m.Type())))
		}
	}
	if types.IsInterface(t) {
		return append(lines, strings.Join(methods, "; "))
	}
	return append(lines, methods...)
}

// typeText prints a type. A function's parameters lose their names, which may change.
func typeText(t types.Type) string {
	signature, ok := t.(*types.Signature)
	if !ok {
		return t.String()
	}
	list := func(tuple *types.Tuple) (texts []string) {
		for v := range tuple.Variables() {
			texts = append(texts, typeText(v.Type()))
		}
		return texts
	}
	return fmt.Sprintf("func%v %v variadic=%t", list(signature.Params()), list(signature.Results()), signature.Variadic())
}
