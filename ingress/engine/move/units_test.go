package move

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func newUnit(name string, size uint64) *unit {
	return &unit{
		account: "A", name: name, rows: []record.StreamRow{{Name: name}}, load: record.Load{Bytes: size, Rate: 100 - float64(size)},
	}
}

func TestPick(t *testing.T) {
	t.Parallel()
	with := func(u *unit, change func(*unit)) *unit {
		change(u)
		return u
	}
	shed := func(bytes, target uint64) record.MoveRequest {
		return record.MoveRequest{Shed: record.Load{Bytes: bytes}, Target: record.Load{Bytes: target}, Rest: 10}
	}
	resting := func(u *unit) { u.moved = 95 }
	for _, tc := range []struct {
		name  string
		units []*unit
		req   record.MoveRequest
		want  string
	}{
		{"equal units", []*unit{newUnit("a", 10), newUnit("b", 10), newUnit("c", 10), newUnit("d", 10)}, shed(18, 0), "a b"},
		{"the neighbours of a large unit", []*unit{newUnit("a", 3), newUnit("big", 50), newUnit("b", 2)}, shed(11, 0), "a b"},
		{"the only unit", []*unit{newUnit("a", 50)}, shed(25, 0), ""},
		{"a swap of the maximum", []*unit{newUnit("a", 10), newUnit("b", 10)}, shed(5, 10), ""},
		{"a unit above the request", []*unit{newUnit("a", 40), newUnit("b", 30)}, shed(10, 10), "b"},
		{"too little gain", []*unit{newUnit("a", 50), with(newUnit("b", 1), resting)}, shed(10, 0), ""},
		{"a resting unit", []*unit{with(newUnit("a", 10), resting), newUnit("b", 10)}, shed(10, 0), "b"},
		{"a rested unit", []*unit{with(newUnit("a", 10), func(u *unit) { u.moved = 90 }), newUnit("b", 10)}, shed(10, 0), "a"},
		{"rate", []*unit{newUnit("a", 90), newUnit("b", 50), newUnit("c", 40)}, record.MoveRequest{Shed: record.Load{Rate: 28}}, "b"},
		{
			"little space",
			[]*unit{newUnit("a", 40), newUnit("b", 30)},
			record.MoveRequest{Shed: record.Load{Bytes: 10}, MaxBytes: 29},
			"",
		},
		{"emptying", []*unit{
			with(newUnit("a", 0), resting), with(newUnit("b", 1), func(u *unit) { u.stays = errors.New("import") }),
			with(newUnit("c", 1), func(u *unit) { u.account = "B" }), newUnit("d", 1),
		}, record.MoveRequest{Empty: true}, "a d"},
	} {
		s, err := pick(tc.units, &tc.req, 100)
		var names []string
		for _, u := range s.units {
			names = append(names, u.name)
		}
		if got := strings.Join(names, " "); err != nil || got != tc.want {
			t.Errorf("%s: picked %q, %v, want %q", tc.name, got, err, tc.want)
		}
	}
}

func TestPickKeepsToMaxStreams(t *testing.T) {
	t.Parallel()
	var units []*unit
	var names []string
	for i := range MaxStreams + 1 {
		units, names = append(units, newUnit(fmt.Sprint(i), 1)), append(names, fmt.Sprint(i))
	}
	for _, req := range []record.MoveRequest{{Empty: true}, {Account: "A", Streams: names[1:]}} {
		if s, err := pick(units, &req, 0); err != nil || s.streams != MaxStreams {
			t.Errorf("%d streams, %v", s.streams, err)
		}
	}
	if _, err := pick(units, &record.MoveRequest{Account: "A", Streams: names}, 0); err == nil {
		t.Error("too many named streams are accepted")
	}
}
