package jsapi

import (
	"math"
	"time"
)

// UnixNano returns t in nanoseconds since 1970. Times before the year 1678 or after 2262 do not fit, and are clamped,
// because a client uses them to mean "always" or "never".
func UnixNano(t time.Time) int64 {
	switch {
	case t.Before(time.Unix(0, math.MinInt64)):
		return math.MinInt64
	case t.After(time.Unix(0, math.MaxInt64)):
		return math.MaxInt64
	}
	return t.UnixNano()
}

// Never is a time, in nanoseconds, that is never reached.
const Never = int64(math.MaxInt64)

// After returns the time d nanoseconds after now. If the sum overflows, it returns the last time before [Never]: a client
// that means "forever" sends the largest possible duration.
func After(now, d int64) int64 {
	if d > Never-now {
		return Never - 1
	}
	return now + d
}
