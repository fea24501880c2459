package natsclient

import (
	"strings"
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	t.Parallel()
	want := time.Date(2027, 1, 2, 8, 0, 0, 0, time.UTC)
	for _, text := range []string{
		"2027-01-02T08:00:00Z", "2027-01-02t08:00:00.000z", "2027-01-02 8:00 UTC", "2027-01-02 09:00 +01:00",
		"2027-01-02 09:00:00+01", "2027-01-02 13:30:00 +0530",
	} {
		if got, err := ParseTime(text); err != nil || !got.Equal(want) {
			t.Errorf("%q is %v (%v)", text, got, err)
		}
	}
	for text, cause := range map[string]string{
		"2027-01-02 08:00": "no time zone; write 2027-01-02T08:00:00Z", "2027-01-02": "no time zone",
		"01/02/2027": "not a time", "2027-02-30 08:00Z": "not a time", "2027-01-02 08:00 CST": "not a time", "": "not a time",
		"2027-01-02-08:00": "not a time",
	} {
		if got, err := ParseTime(text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q is %v (%v), want %q", text, got, err, cause)
		}
	}
}
