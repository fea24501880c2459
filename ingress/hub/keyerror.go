package hub

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// wrongType matches nats-server's report of a value of the wrong type, which has a position but no key.
var wrongType = regexp.MustCompile(`(?m)^(.*:\d+:\d+): interface conversion: interface \{\} is (.+), not (.+)$`)

// nameKeys rewrites such reports to name the key and the expected kind of value.
func (f *file) nameKeys(err error) error {
	if !wrongType.MatchString(err.Error()) {
		return err
	}
	kinds := strings.NewReplacer("int64", "a whole number", "float64", "a fraction", "string", "text",
		"bool", "true or false", "map[string]interface {}", "a block", "[]interface {}", "a list")
	return errors.New(wrongType.ReplaceAllStringFunc(err.Error(), func(line string) string {
		m := wrongType.FindStringSubmatch(line)
		subject := "the value"
		if key := keyAt(f.raw, m[1]); key != "" {
			subject = fmt.Sprintf("%q", key)
		}
		return fmt.Sprintf("%s: %s must be %s, not %s", m[1], subject, kinds.Replace(m[3]), kinds.Replace(m[2]))
	}))
}

// keyAt returns the dotted path of the key at file:line:column, or "".
func keyAt(value any, position string) string {
	switch v := plain(value).(type) {
	case []any:
		for _, e := range v {
			if key := keyAt(e, position); key != "" {
				return key
			}
		}
	case map[string]any:
		for k, e := range v {
			if t, ok := e.(token); ok && fmt.Sprintf("%s:%d:%d", t.SourceFile(), t.Line(), t.Position()) == position {
				return k
			}
			if key := keyAt(e, position); key != "" {
				return k + "." + key
			}
		}
	}
	return ""
}
