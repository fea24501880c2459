package queue

import (
	"testing"
	"time"
)

func TestUnits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ got, want string }{
		{duration(0), "0s"},
		{duration(time.Hour), "1h"},
		{duration(60*time.Hour + 1500*time.Millisecond), "2d12h1.5s"},
		{roughDuration(time.Hour - 181*time.Millisecond), "1h"},
		{roughDuration(3*time.Hour + 20*time.Minute + 7*time.Second), "3h20m"},
		{roughDuration(time.Millisecond), "1s"},
		{size(1), "1 byte"},
		{size(11991801), "11.4 MiB"},
		{size(1<<20 - 1), "1 MiB"},
		{size(1<<64 - 1), "16 EiB"},
		{exactSize(10 << 30), "10GiB"},
		{exactSize(1<<20 + 1), "1048577"},
		{exactSize(-1), "unlimited"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
