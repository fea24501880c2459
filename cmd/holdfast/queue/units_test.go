package queue

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

func TestUnits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ got, want string }{
		{natsclient.Duration(0), "0s"},
		{natsclient.Duration(time.Hour), "1h"},
		{natsclient.Duration(60*time.Hour + 1500*time.Millisecond), "2d12h1.5s"},
		{natsclient.RoughDuration(time.Hour - 181*time.Millisecond), "1h"},
		{natsclient.RoughDuration(3*time.Hour + 20*time.Minute + 7*time.Second), "3h20m"},
		{natsclient.RoughDuration(time.Millisecond), "1s"},
		{exactSize(10 << 30), "10GiB"},
		{exactSize(1<<20 + 1), "1048577"},
		{exactSize(-1), "unlimited"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
