package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"go.yaml.in/yaml/v3"

	"github.com/holdfast-mq/holdfast/node"
)

const maxSettingsFile, maxListItems = 1 << 20, 10000

// layoutBlanks matches the blanks at either end of a line and after a key. YAML rejects some tabs there, and the
// non-breaking spaces of text copied from a web page, but in a file this flat they are never ambiguous.
var layoutBlanks = regexp.MustCompile(`(?m)^[ \t\x{a0}-]+|:\x{a0}+|[ \t\x{a0}]+\r?$`)

func toSpaces(blanks []byte) []byte {
	return []byte(strings.NewReplacer("\t", "  ", "\u00a0", " ").Replace(string(blanks)))
}

// readSettings reads a configuration file: a mapping from the names of settings, which must be among known,
// to a value or a list of values. It returns them as they would be given on the command line.
func readSettings(path string, known []string) (map[string]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w; give the path of a readable YAML file", err)
	}
	out, err := parseSettings(f, known)
	switch {
	case err != nil && filepath.Ext(path) == ".conf":
		err = fmt.Errorf("%s: %w (pass a nats-server file with --nats-config)", path, err)
	case err != nil:
		err = fmt.Errorf("%s: %w", path, err)
	}
	return out, errors.Join(err, f.Close())
}

// decodeDocument returns the only YAML document of r that is not empty, or nil if there is none.
func decodeDocument(r io.Reader) (*yaml.Node, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxSettingsFile+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxSettingsFile {
		return nil, fmt.Errorf("larger than %d bytes; give a YAML file of settings", maxSettingsFile)
	}
	text = layoutBlanks.ReplaceAllFunc(text, toSpaces)
	var root *yaml.Node
	for dec := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		switch err := dec.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, fmt.Errorf("%w; give YAML in UTF-8, and quote a value that begins with a bracket or a symbol", err)
		case isNull(doc.Content[0]): // only "---" and comments
		case root != nil:
			return nil, errors.New("more than one YAML document; give one")
		default:
			root = doc.Content[0]
		}
	}
}

func parseSettings(r io.Reader, known []string) (map[string]string, error) {
	root, err := decodeDocument(r)
	if err != nil {
		return nil, err
	}
	if root == nil {
		return map[string]string{}, nil
	}
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: give settings as name: value", root.Line)
	}
	out, seen := make(map[string]string), make(map[string]bool)
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], cmp.Or(root.Content[i+1].Alias, root.Content[i+1])
		if !slices.Contains(known, key.Value) {
			return nil, fmt.Errorf("line %d: unknown setting %q; did you mean %s? Settings of nats-server, such as "+
				"max_payload, belong in the nats-config file. This file accepts %s",
				key.Line, key.Value, nearestName(key.Value, known), strings.Join(known, ", "))
		}
		if seen[key.Value] {
			return nil, fmt.Errorf("line %d: %q is given twice; give it once", key.Line, key.Value)
		}
		seen[key.Value] = true
		if lacksValue(key.Value, value) {
			return nil, fmt.Errorf("line %d: %q lacks a value; give one, or remove the key for its default",
				key.Line, key.Value)
		}
		text, err := settingText(key.Value, value)
		if err != nil {
			return nil, err
		}
		out[key.Value] = text
	}
	return out, nil
}

func isNull(value *yaml.Node) bool { return value.Kind == yaml.ScalarNode && value.Tag == "!!null" }

// lacksValue reports whether a value, or an item of it, is null or empty, as a template leaves it for an unset variable. An
// empty string turns a listener off, and an empty list is a value.
func lacksValue(key string, value *yaml.Node) bool {
	value = cmp.Or(value.Alias, value)
	if value.Kind != yaml.ScalarNode {
		return slices.ContainsFunc(value.Content, func(item *yaml.Node) bool {
			return cmp.Or(item.Alias, item).Kind == yaml.ScalarNode && lacksValue("", item)
		})
	}
	return isNull(value) || (strings.TrimSpace(value.Value) == "" && !strings.HasSuffix(key, "-listen"))
}

// takesList reports whether a setting has several values.
func takesList(key string) bool {
	for field := range reflect.TypeFor[node.Config]().Fields() {
		if field.Tag.Get("name") == key && field.Type.Kind() == reflect.Slice {
			return true
		}
	}
	return key == "nats-leaf-url" // a string with commas
}

// settingText writes a value as on the command line: lists with commas, the mapping of peers as id=address.
func settingText(key string, value *yaml.Node) (string, error) {
	var parts []string
	switch {
	case value.Kind == yaml.ScalarNode:
		return value.Value, nil
	case expandedSize(value) > maxSettingsFile:
		return "", fmt.Errorf("line %d: with its aliases, %q is larger than %d bytes; give each value once",
			value.Line, key, maxSettingsFile)
	case len(value.Content) > maxListItems:
		return "", fmt.Errorf("line %d: %q has more than %d items; give each value once", value.Line, key, maxListItems)
	case value.Kind == yaml.SequenceNode && len(value.Content) > 1 && !takesList(key):
		return "", fmt.Errorf("line %d: %q is a list; give one value", value.Line, key)
	case value.Kind == yaml.SequenceNode:
		for _, v := range value.Content {
			v = cmp.Or(v.Alias, v)
			if v.Kind != yaml.ScalarNode {
				return "", fmt.Errorf("line %d: %q contains an item that is not a value; give a list of values",
					v.Line, key)
			}
			parts = append(parts, v.Value)
		}
		return strings.Join(parts, ","), nil
	case value.Kind == yaml.MappingNode && key == "peers":
		for i := 0; i+1 < len(value.Content); i += 2 {
			id, addr := value.Content[i], cmp.Or(value.Content[i+1].Alias, value.Content[i+1])
			if addr.Kind != yaml.ScalarNode {
				return "", fmt.Errorf("line %d: peers: give id: host:port for each node", addr.Line)
			}
			parts = append(parts, id.Value+"="+addr.Value)
		}
		return strings.Join(parts, ","), nil
	}
	return "", fmt.Errorf("line %d: %q is neither a value nor a list of values", value.Line, key)
}

// expandedSize returns the bytes of the items of a list or mapping, with each alias replaced by its value.
func expandedSize(value *yaml.Node) (size int64) {
	for _, item := range value.Content {
		size += int64(len(cmp.Or(item.Alias, item).Value))
	}
	return size
}

// useFile makes the parser take settings from a file, unless a flag or a variable sets them.
func (c *serveCmd) useFile(ctx *kong.Context, path string) error {
	var known []string
	for _, f := range ctx.Flags() {
		if !slices.Contains([]string{"help", "config", "check-config"}, f.Name) {
			known = append(known, f.Name)
		}
	}
	slices.Sort(known)
	settings, err := readSettings(path, known)
	if err != nil {
		return err
	}
	c.fileSettings = settings
	if len(settings) == 0 {
		c.warnings = append(c.warnings, "--config: "+path+" has no settings, so only flags, variables and defaults apply")
	}
	ctx.AddResolver(kong.ResolverFunc(func(_ *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
		text, given := settings[flag.Name]
		switch {
		case !given || setByVariable(flag):
			return nil, nil //nolint:nilnil // nil makes kong try the next source
		case flag.PlaceHolder == "FILE":
			return locateFile(flag.Name, text, filepath.Dir(path))
		}
		return text, nil
	}))
	return nil
}
