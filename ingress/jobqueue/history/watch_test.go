package history

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestHistoriesLeaveAsMuchFreeAsTheyTake(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ bytes, free, want int64 }{
		{100, 100, 0}, {100, 40, 30}, {100, -20, 60}, {10 * maxHeadroom, maxHeadroom, 0}, {10 * maxHeadroom, maxHeadroom - 7, 7},
	} {
		if got := excessBytes([]quota.History{{Bytes: c.bytes - 1}, {Bytes: 1}}, c.free); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestAShortageIsDueEarlyOnADiskThatItsOwnStreamsFill(t *testing.T) {
	t.Parallel()
	const stored = 1 << 30
	for _, c := range []struct {
		spare, growth int64
		due           bool
	}{{500 << 20, 249 << 20, false}, {500 << 20, 250 << 20, true}, {1, 1 << 20, false}, {-1, 1 << 30, false}} {
		var s shortage
		s.extend(c.spare, stored)
		s.extend(c.spare-c.growth, stored+c.growth)
		s.relieve()
		if s.due != c.due || s.isOpen() != c.due {
			t.Errorf("%+v: got %+v", c, s)
		}
	}
}

func TestGroupsShrinkInProportionToTheirRecords(t *testing.T) {
	t.Parallel()
	requests := planShrink([]quota.History{
		{Group: 1, ID: 1, Bytes: 900},
		{Group: 2, ID: 2, Bytes: 500},
		{Group: 2, ID: 3, Bytes: 200},
		{Group: 3, ID: 4, Bytes: 10}, // too small to lose any
	}, 130, 310)
	want := map[uint32]*Request{
		1: {Streams: []record.StreamID{1}, Size: 820, Keep: 100},
		2: {Streams: []record.StreamID{2, 3}, Size: 650, Keep: 100},
	}
	if diff := cmp.Diff(want, requests); diff != "" {
		t.Errorf("requests (-want +got):\n%s", diff)
	}
}
