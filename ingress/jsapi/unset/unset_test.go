package unset_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
)

func marked(text string) []byte { return []byte(strings.ReplaceAll(text, "|", " \t\t ")) }

func TestOmit(t *testing.T) {
	for value, want := range map[string]string{
		`{"a":1|,"b":2|}`:                `{"a":1}`,
		`[{|"a":1,|"b":2},{|"a":1|}]`:    `[{"b":2},{}]`,
		"{\"a\":1|,\"b\":2|} \t ":        "{\"a\":1} \t ",
		"{\n|\"a\":1,\n|\"b\":2}":        "{\n|\"a\":1,\n|\"b\":2}",
		`{"a":1|,"b":2}`:                 `{"a":1|,"b":2}`,
		"columns|of|text, and not JSON.": "columns|of|text, and not JSON.",
	} {
		if got := unset.Omit(marked(value)); !bytes.Equal(got, marked(want)) {
			t.Errorf("Omit(%q) = %q, want %q", value, got, want)
		}
	}
}

func TestOmitInStepsKeepsSignals(t *testing.T) {
	const (
		step   = "1\t" + `{"kind":"step","name":"a","state":"done"}`
		others = step + "\n2\t" + `{"kind":"signal","name":"b","state":"done"}` + "\t" + `{|"c":2|}` + "\n"
	)
	got := unset.OmitInSteps(marked(step + "\t" + `{"a":1|,"b":2|}` + "\n" + others))
	if want := marked(step + "\t" + `{"a":1}` + "\n" + others); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyTheOldLibraryIsRecognized(t *testing.T) {
	for body, want := range map[string]bool{
		`{"seq": 7, "follow": true, "wait": "5s"}`: true,
		`{"id": "a"}`:                    true,
		`{"seqs": [1, 2], "wait": "5s"}`: true,
		`{"batch": "b", "from": 3}`:      true,
		`{"seq": 7, "wait": "5s"}`:       false,
		`{"seq":7,"follow":true}`:        false,
		`{"id":"a"}`:                     false,
	} {
		if got := unset.IsOldRequest([]byte(body)); got != want {
			t.Errorf("IsOldRequest(%s) = %t", body, got)
		}
	}
	old := `{"batch": 1, "expires": 1, "holdfast_coalesce": true, "holdfast_worker": "w"}`
	if !unset.IsOldPull([]byte(old)) || unset.IsOldPull([]byte(strings.ReplaceAll(old, " ", ""))) {
		t.Error("IsOldPull does not tell the releases apart")
	}
}
