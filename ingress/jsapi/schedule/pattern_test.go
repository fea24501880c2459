package schedule

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func at(t *testing.T, text string) int64 {
	t.Helper()
	parsed, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed.UnixNano()
}

func parse(text, zoneName string) (cron.Pattern, *jsapi.Error) {
	return parseIn(JetStream, text, zoneName)
}

func parseIn(d Dialect, text, zoneName string) (cron.Pattern, *jsapi.Error) {
	var name []byte
	if zoneName != "" {
		name = []byte(zoneName)
	}
	zone, err := Zone(name)
	if err != nil {
		return cron.Pattern{}, err
	}
	return d.Parse(text, zone)
}

func TestFiringTimes(t *testing.T) {
	t.Parallel()
	const stored = "2030-03-29T10:00:00.6Z" // a Friday; Berlin's clocks go forward on the 31st
	for _, tc := range []struct{ pattern, zone, first, second string }{
		{"@at 2030-04-01T12:00:00.25+02:00", "", "2030-04-01T10:00:00.25Z", ""},
		{"@at 1600-01-01T00:00:00Z", "", stored, ""},
		{"@every 2s", "", "2030-03-29T10:00:03Z", "2030-03-29T10:00:05Z"},
		{"@every 1.5s", "", "2030-03-29T10:00:02.5Z", "2030-03-29T10:00:04.5Z"},
		{"* * * * * *", "", "2030-03-29T10:00:01Z", "2030-03-29T10:00:02Z"},
		{"0 */15 9-17 ? * MON-FRI", "", "2030-03-29T10:15:00Z", "2030-03-29T10:30:00Z"},
		{"0 0 0 1 * sat", "", "2030-03-30T00:00:00Z", "2030-04-01T00:00:00Z"},
		{"0 0 0 29 2 *", "", "2032-02-29T00:00:00Z", "2036-02-29T00:00:00Z"},
		{"@weekly", "", "2030-03-31T00:00:00Z", "2030-04-07T00:00:00Z"},
		{"@daily", "Asia/Kolkata", "2030-03-29T18:30:00Z", "2030-03-30T18:30:00Z"},
		{"0 0 9 * * *", "Europe/Berlin", "2030-03-30T08:00:00Z", "2030-03-31T07:00:00Z"},
		{"0 30 2 * * *", "Europe/Berlin", "2030-03-30T01:30:00Z", "2030-04-01T00:30:00Z"},
	} {
		p, err := parse(tc.pattern, tc.zone)
		if err != nil {
			t.Fatalf("%s: %v", tc.pattern, err)
		}
		first, want := p.First(at(t, stored)), int64(0)
		if tc.second != "" {
			want = at(t, tc.second)
		}
		if second := p.Next(first, first+1); first != at(t, tc.first) || second != want {
			t.Errorf("%s %s fires at %v and %v, want %s and %q", tc.pattern, tc.zone,
				time.Unix(0, first).UTC(), time.Unix(0, second).UTC(), tc.first, tc.second)
		}
	}
}

func TestTimesBeyondTheClockNeverFire(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"@at 9999-01-01T00:00:00Z", "@every 2562047h"} {
		p, err := parse(text, "")
		if first := p.First(at(t, "2030-01-01T00:00:00Z")); err != nil || first != cron.Never {
			t.Errorf("%s fires at %d (%v)", text, first, err)
		}
	}
}

func TestInvalidPatternsAreRejected(t *testing.T) {
	t.Parallel()
	for _, tc := range [][2]string{
		{"* * * * *"},
		{"* * * * * * *"},
		{"60 * * * * *"},
		{"* * * * * 7"},
		{"*/0 * * * * *"},
		{", * * * * *"},
		{"TZ=UTC"},
		{"CRON_TZ=UTC * * * * * *"},
		{"@every 999ms"},
		{"@every"},
		{"@every 1d"},
		{"* * * * * fri-sun"},
		{"@at tomorrow"},
		{"@reboot"},
		{strings.Repeat("1,", maxPattern) + "1 * * * * *"},
		{"@every 1s", "UTC"},
		{"@at 2030-01-01T00:00:00Z", "UTC"},
	} {
		if _, err := parse(tc[0], tc[1]); err == nil || err.ErrCode != jsapi.CodeMessageSchedulesPatternInvalid {
			t.Errorf("%.40q: %v", tc, err)
		}
	}
	for _, name := range []string{"", "Mars/Olympus", "+02:00", "../zoneinfo/UTC"} {
		if _, err := Zone([]byte(name)); err == nil || err.ErrCode != jsapi.CodeMessageSchedulesTimeZoneInvalid {
			t.Errorf("zone %q: %v", name, err)
		}
	}
}

func TestFiringTimesOnJobQueues(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ pattern, zone, stored, firings string }{
		{"0 8 * * *", "", "2027-03-01T09:00", "03-02T08:00 03-03T08:00"},
		{"*/5 * * * *", "", "2027-03-01T09:00", "03-01T09:05 03-01T09:10"},
		{"0 0 8 * * 7", "", "2027-03-01T09:00", "03-07T08:00 03-14T08:00"},
		{"0 8 * * 6-7", "", "2027-03-01T09:00", "03-06T08:00 03-07T08:00 03-13T08:00"},
		{"0 8 * * sat-sun", "", "2027-03-01T09:00", "03-06T08:00 03-07T08:00 03-13T08:00"},
		{"0 8 * * 1-7/3", "", "2027-03-01T09:00", "03-04T08:00 03-07T08:00 03-08T08:00"},
		{"0 8 * * 1/3", "", "2027-03-01T09:00", "03-04T08:00 03-08T08:00"}, // as in JetStream, it ends at 6
		{"@every 1d12h", "", "2027-03-01T09:00", "03-02T21:00 03-04T09:00"},
		{"30 2 * * *", "Europe/Berlin", "2027-03-27T00:00", "03-27T01:30 03-28T01:00 03-29T00:30"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-30T00:00", "10-30T00:30 10-31T00:30 11-01T01:30"},
		{"30 * * * *", "Europe/Berlin", "2027-10-31T00:00", "10-31T00:30 10-31T01:30 10-31T02:30"},
		{"0 0 9 * * 5", "Africa/Cairo", "2027-04-24T00:00", "04-30T06:00 05-07T06:00"},
		{"0 0 9 * * sat", "America/Santiago", "2027-09-01T00:00", "09-04T13:00 09-11T12:00"},
	} {
		p, err := parseIn(Jobs, tc.pattern, tc.zone)
		if err != nil {
			t.Fatalf("%s: %v", tc.pattern, err)
		}
		got := p.First(at(t, tc.stored+":00Z"))
		for want := range strings.FieldsSeq(tc.firings) {
			if got != at(t, "2027-"+want+":00Z") {
				t.Fatalf("%s %s fires at %v, want %s", tc.pattern, tc.zone, time.Unix(0, got).UTC(), want)
			}
			got = p.Next(got, got)
		}
	}
}

func TestErrorsNameTheFieldOnJobQueuesOnly(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"0 8 * *":         `"0 8 * * *"`,
		"60 0 8 * * *":    `bad second "60"`,
		"60 8 * * *":      `bad minute "60"`,
		"0 22-2 * * *":    `bad hour "22-2": use *, or values, rising ranges and steps from 0 to 23, such as 8`,
		"0 0 8 L * *":     `bad day of month "L"`,
		"0 8 1 january *": `bad month "january"`,
		"0 8 * * 8":       `bad day of week "8": use *, or values, rising ranges and steps from 0 to 7`,
		"@every 3x":       "such as @every 30s",
		"@at tomorrow":    "RFC 3339",
		"@reboot":         "@daily",
	} {
		if _, err := Jobs.Parse(text, nil); err == nil || !strings.Contains(err.Description, want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
		if _, err := JetStream.Parse(text, nil); err == nil || err.Description != "message schedules pattern is invalid" {
			t.Errorf("%q on a plain stream: %v", text, err)
		}
	}
}
