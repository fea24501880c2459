package natsclient

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// timePattern matches a time in upper case. Its groups are the date, the hour and minute, the seconds and the zone.
var timePattern = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:[T ](\d\d?:\d\d)(:[\d.,]+)?)? ?(Z|UTC|[+-]\d\d(?::?\d\d)?)?$`)

var errNoZone = errors.New("has no time zone")

// ParseTime reads an RFC 3339 time, also as people, date and PostgreSQL write it. It never guesses the zone.
func ParseTime(text string) (time.Time, error) {
	m := timePattern.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(text)))
	if len(m) > 0 && (m[2] != "" || !strings.ContainsAny(m[4], "+-")) { // after a date alone, -08:00 may mean the time
		clock, zone := m[1]+" "+cmp.Or(m[2], "00:00")+cmp.Or(m[3], ":00"), strings.Replace(m[4], "UTC", "Z", 1)
		for _, layout := range []string{"Z07:00", "Z0700", "Z07"} {
			if at, err := time.Parse(time.DateTime+layout, clock+zone); err == nil {
				return at, nil
			}
		}
		if at, err := time.Parse(time.DateTime, clock+zone); err == nil {
			return time.Time{}, fmt.Errorf("%.64q %w; write %s for UTC, or an offset such as +01:00 in place of the Z",
				text, errNoZone, at.Format(time.RFC3339))
		}
	}
	return time.Time{}, fmt.Errorf("%.64q is not a time; give one such as 2027-01-02T08:00:00Z or '2027-01-02 08:00 +01:00'",
		text)
}
