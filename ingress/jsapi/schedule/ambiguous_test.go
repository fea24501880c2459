package schedule

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
)

func TestSharedPatterns(t *testing.T) {
	t.Parallel()
	table, err := os.ReadFile("../../../testenv/cases/patterns.json")
	if err != nil {
		t.Fatal(err)
	}
	var patterns []struct{ Pattern, Ambiguous string }
	if err := json.Unmarshal(table, &patterns); err != nil || len(patterns) == 0 {
		t.Fatalf("the table has no patterns: %v", err)
	}
	for _, want := range patterns {
		if _, invalid := Jobs.Parse(want.Pattern, nil); invalid != nil {
			t.Errorf("a stored %q cannot be read: %v", want.Pattern, invalid)
		}
		err := cron.Check(want.Pattern)
		if (err != nil) != (want.Ambiguous != "") || (err != nil && !strings.Contains(err.Error(), want.Ambiguous)) {
			t.Errorf("got %v, want %+v", err, want)
		}
	}
}

func TestCheckLeavesInvalidPatternsToParse(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"", "*/0 * * * *", "0 25 * * *", "@every M", "@at 3M"} {
		if err := cron.Check(pattern); err != nil {
			t.Errorf("%q: %v", pattern, err)
		}
	}
}

func TestAnInvalidPatternOfAWSGetsAHint(t *testing.T) {
	t.Parallel()
	for pattern, isAWS := range map[string]bool{
		"0 8 ? * MON-FRI *": true, "0 8 1 JAN ? 2030": true, "0 8 L * ? *": true, "0 0 8 ? * XYZ": false, "0 ? 32 * *": false,
	} {
		if _, err := Jobs.Parse(pattern, nil); err == nil || strings.Contains(err.Description, "AWS EventBridge") != isAWS {
			t.Errorf("%q: got %v", pattern, err)
		}
	}
}
