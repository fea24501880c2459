package command

import (
	"errors"
	"reflect"
	"testing"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestTimersRoundTripAndRejectTruncation(t *testing.T) {
	t.Parallel()
	want := TimerChange{
		Stream: 7, Clear: true,
		Puts:    []record.Timer{{At: 1 << 62, Seq: 1 << 40, Kind: 1}, {At: 2, Seq: 3, Kind: 255}},
		Deletes: []record.Timer{{At: 4, Seq: 5, Kind: 6}},
	}
	b := NewBuilder(0)
	b.Timers(&want)
	body := b.Finish(&Header{})[HeaderSize+frameSize:]
	if got, err := ParseTimers(body); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v", got, err)
	}
	for n := range body {
		if _, err := ParseTimers(body[:n]); !errors.Is(err, record.ErrFormat) {
			t.Errorf("%d of %d bytes: %v", n, len(body), err)
		}
	}
}
