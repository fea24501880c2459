package duration

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"
)

func TestSharedSpellings(t *testing.T) {
	t.Parallel()
	table, err := os.ReadFile("../../../testenv/cases/durations.json")
	if err != nil {
		t.Fatal(err)
	}
	var spellings []struct {
		Text    string `json:"text"`
		MS      int64  `json:"ms"`
		Warning bool   `json:"warning"`
		Error   bool   `json:"error"`
	}
	if err := json.Unmarshal(table, &spellings); err != nil || len(spellings) == 0 {
		t.Fatalf("the table has no spellings: %v", err)
	}
	for _, want := range spellings {
		got, err := Parse(want.Text)
		if warning := Warning(want.Text); got != time.Duration(want.MS)*time.Millisecond || (err != nil) != want.Error ||
			strings.Contains(warning, "ambiguous") != want.Warning {
			t.Errorf("got %v, error %v and warning %q; want %+v", got, err, warning, want)
		}
	}
}
