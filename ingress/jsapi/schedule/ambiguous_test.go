package schedule

import (
	"strings"
	"testing"
)

func TestAmbiguousPatternsNameTheirReading(t *testing.T) {
	t.Parallel()
	for pattern, reading := range map[string]string{
		"@every 3M":      "minutes, not months",
		"0 12 * * ? *":   "second 0 of minute 12 of every hour",
		"0 8 1 * ? *":    "second 0 of minute 8 of hour 1",
		"0 18 ? * 2-6 *": "seconds first",
		"0 0 12 ? * 2":   "1 is read as Monday",
		"0 9 1-7 * mon":  "either the day of month or the day of week",
		"*/90 * * * *":   "*/90 is read as minute 0 of every hour, not as an interval of 90",
		"0/45 * * * *":   "minute 0,45 of every hour",
		"*/90 * * * * *": "second 0 of every minute",
		"0 */36 * * *":   "hour 0 of every day",
		"0 0 */14 * *":   "day of month 1,15,29 of every month",
		"0 0 1 */18 *":   "month 1 of every year",
		"0 0 * * */14":   "day of week 0 of every week",
	} {
		got := Warnings(pattern)
		if len(got) != 1 || !strings.Contains(got[0], "ambiguous") || !strings.Contains(got[0], reading) {
			t.Errorf("%q has the warnings %q, want one with %q", pattern, got, reading)
		}
	}
}

func TestOtherPatternsHaveNoWarning(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{
		"@daily", "@weekly", "@every 3m", "@at 2030-01-31T08:00:00Z", "* * * * *", "0 8 * * 1-5", "*/15 * * * *", "*/60 * * * *",
		"0 */6 * * *", "0 9-17/5 * * *", "0,45 * * * *", "0 0 */2 * *", "0 0 1 */3 *", "0 12 * * * *", "0 0 12 * * ?",
		"0 0 12 ? * mon", "0 12 * * ?", "", "*/0 * * * *", "0 25 * * *", "@every M",
	} {
		if got := Warnings(pattern); got != nil {
			t.Errorf("%q has the warnings %q", pattern, got)
		}
	}
}
