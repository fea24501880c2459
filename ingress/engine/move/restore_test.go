package move

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRestoreChecksTheClockOfTheBackup(t *testing.T) {
	t.Parallel()
	const now = int64(1000 * time.Hour)
	for _, c := range []struct {
		ahead, offsetThen, offsetNow time.Duration
		want                         string
	}{
		{-time.Hour, 0, 0, "<nil>"},
		{-time.Hour, time.Hour, time.Hour, "<nil>"},
		{-time.Hour, 0, time.Hour, "<nil>"},
		{-time.Hour, time.Hour, 0, "set times would be 1h0m0s late"},
		{time.Second, 0, 0, "slightly ahead"},
		{time.Hour, 0, 0, "is 1h0m0s ahead"},
	} {
		err := checkClock(&SavedQueue{Time: now + int64(c.ahead), Offset: int64(c.offsetThen)}, now, int64(c.offsetNow))
		if !strings.Contains(fmt.Sprint(err), c.want) || isWait(err) != (c.ahead == time.Second) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
