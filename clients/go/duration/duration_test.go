package duration

import (
	"encoding/json"
	"os"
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
		Text      string `json:"text"`
		MS        int64  `json:"ms"`
		Ambiguous bool   `json:"ambiguous"`
		Error     bool   `json:"error"`
	}
	if err := json.Unmarshal(table, &spellings); err != nil || len(spellings) == 0 {
		t.Fatalf("the table has no spellings: %v", err)
	}
	for _, want := range spellings {
		got, err := Parse(want.Text)
		rejection := Check(want.Text)
		if got != time.Duration(want.MS)*time.Millisecond || (err != nil) != want.Error || (rejection != nil) != want.Ambiguous {
			t.Errorf("got %v, error %v and rejection %v; want %+v", got, err, rejection, want)
		}
	}
}
