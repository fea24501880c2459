package cron

import "time"

// searchYears is how many calendar years after the current one are searched for a firing, as in JetStream.
const searchYears = 5

// next returns the first firing after t, or the zero time. It searches one span of constant UTC offset at a time,
// in which the local clock has no gaps and no repeats.
func (c *cron) next(t time.Time) time.Time {
	t = t.Truncate(time.Second).In(c.zone)
	from := t.Add(time.Second)
	for lastYear := from.Year() + searchYears; ; from = t {
		offset := offsetAt(t)
		start, end := t.ZoneBounds()
		if !end.IsZero() && !end.After(t) { // ZoneBounds ends a leap year one day early
			end = t.Add(time.Hour)
		}
		if c.timeOfDay && !start.IsZero() {
			if repeatsUntil := start.Add(offsetAt(start.Add(-time.Second)) - offset); from.Before(repeatsUntil) {
				from = repeatsUntil
			}
		}
		local := c.nextLocal(from.UTC().Add(offset), lastYear)
		if local.IsZero() {
			return local
		}
		if firing := local.Add(-offset); end.IsZero() || firing.Before(end) {
			return firing
		}
		if c.timeOfDay && local.Before(end.Add(offsetAt(end))) { // the clock skips it
			return end
		}
		t = end
	}
}

func offsetAt(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}

// nextLocal returns the first matching clock reading from t on, or the zero time. Readings are given as times in UTC.
func (c *cron) nextLocal(t time.Time, lastYear int) time.Time {
	for t.Year() <= lastYear {
		year, month, day := t.Date()
		hour, minute, second := t.Clock()
		switch {
		case !c.month.has(int(month)):
			t = time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC)
		case !c.matchesDay(day, t.Weekday()):
			t = time.Date(year, month, day+1, 0, 0, 0, 0, time.UTC)
		case !c.hour.has(hour):
			t = t.Truncate(time.Hour).Add(time.Hour)
		case !c.minute.has(minute):
			t = t.Truncate(time.Minute).Add(time.Minute)
		case !c.second.has(second):
			t = t.Add(time.Second)
		default:
			return t
		}
	}
	return time.Time{}
}

// matchesDay applies cron's rule that either day field is enough if both are restricted.
func (c *cron) matchesDay(day int, weekday time.Weekday) bool {
	if (c.day|c.weekday)&wildcard != 0 {
		return c.day.has(day) && c.weekday.has(int(weekday))
	}
	return c.day.has(day) || c.weekday.has(int(weekday))
}
