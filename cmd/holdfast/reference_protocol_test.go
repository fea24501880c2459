package main

import (
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestReferenceHeaders(t *testing.T) {
	t.Parallel()
	page, s := openReference(t, "headers.md"), parseGoSource(t, "cmd/holdfast", "node", "ingress")
	pattern := regexp.MustCompile(`^(Holdfast|X-Holdfast|Nats|KV|Webhook)(-[A-Z]\w*)+$`)
	names := map[string]bool{}
	eachSyntaxNode(s, func(e ast.Expr) {
		if text := s.text(e); pattern.MatchString(text) {
			names[text] = true
		}
	})
	var job, dead, other, nats strings.Builder
	for _, name := range slices.Sorted(maps.Keys(names)) {
		switch accepts := jsapi.JobHeaderAccepts(name); {
		case accepts != "":
			job.WriteString(page.describedRow(name, accepts))
		case strings.HasPrefix(name, jsapi.HdrDeadPrefix):
			dead.WriteString(page.describedRow(name))
		case strings.HasPrefix(name, "Nats-"), strings.HasPrefix(name, "KV-"):
			nats.WriteString(page.describedRow(name))
		default:
			other.WriteString(page.describedRow(name))
		}
	}
	head := markdownHead("Header", "Meaning")
	page.check("job", markdownHead("Header", "Value", "Meaning")+job.String())
	page.check("dead", head+dead.String())
	page.check("other", head+other.String())
	page.check("nats", head+nats.String())
}

// metadataTable lists the keys that jsapi declares, with the rules of its table jobSettings.
func metadataTable(t *testing.T, page *referencePage) string {
	s := parseGoSource(t, "ingress/jsapi")
	words := map[string]string{
		"onQueue": "queue", "onPairedStream": "paired stream", "onConsumer": "consumer",
		"fixed": "fixed", "fixedOnceSet": "fixed once set",
	}
	levels := []string{"stream", "an ack level"}
	rules := map[string][]string{jsapi.MetaAck: levels, jsapi.MetaMinAck: levels}
	for _, setting := range literalElements(s.values["jobSettings"]) {
		fields := literalElements(setting)
		var traits []string
		for n := range ast.Preorder(fields[1]) {
			if trait, ok := n.(*ast.Ident); ok && words[trait.Name] != "" {
				traits = append(traits, words[trait.Name])
			}
		}
		rules[s.text(fields[0])] = []string{strings.Join(traits, ", "), s.text(fields[len(fields)-1])}
	}
	var rows []string
	for name, value := range s.values {
		key := s.text(value)
		if !strings.HasPrefix(name, "Meta") || !strings.HasPrefix(key, jsapi.MetaHoldfast) || key == jsapi.MetaHoldfast {
			continue
		}
		if rules[key] == nil {
			t.Errorf("found no rules for the metadata key %s", key)
		}
		rows = append(rows, page.describedRow(key, rules[key]...))
	}
	slices.Sort(rows)
	return markdownHead("Key", "Set on", "Value", "Meaning") + strings.Join(rows, "")
}
