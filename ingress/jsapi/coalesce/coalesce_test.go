package coalesce

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestCount(t *testing.T) {
	t.Parallel()
	for lines, want := range map[string]int{
		"Holdfast-Jobs: 1": 1, "A: b\r\nholdfast-jobs:1000 ": 1000, "Holdfast-Jobs: 1001": 0, "Holdfast-Jobs: 0": 0,
		"Holdfast-Jobs: -1": 0, "Holdfast-Jobs:": 0, "Holdfast-Jobs: 1\r\nHoldfast-Jobs: 1": 0,
		"Holdfast-Jobs-X: 1": -1, "X: Holdfast-Jobs: 1": -1,
	} {
		if got, coalesced := Count(AppendBlock(nil, []byte(lines+crlf))); got != max(want, 0) || coalesced != (want >= 0) {
			t.Errorf("%q: %d, %v; want %d", lines, got, coalesced, want)
		}
	}
}

func TestParseLimitsTheSize(t *testing.T) {
	t.Parallel()
	payload := make([]byte, MaxBytes-FieldOverhead+1)
	if _, err := Parse(wire.AppendField(nil, payload[1:]), 1, 1); err != nil {
		t.Error(err)
	}
	if _, err := Parse(wire.AppendField(nil, payload), 1, 1); err == nil {
		t.Error("accepted a body above the limit")
	}
}

func FuzzParse(f *testing.F) {
	one := wire.AppendField(wire.AppendField(nil, "A: b\r\n"), "payload")
	f.Add(AppendHeader(nil, 1), one)
	f.Add(AppendHeader(nil, 2), one)
	f.Add(AppendHeader(nil, 1), append(one, 0))
	f.Add(AppendHeader(nil, 1), []byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, header, body []byte) {
		count, _ := Count(header)
		fields, err := Parse(body, count, EnqueueFields)
		if err != nil {
			if !strings.HasPrefix(err.Error(), "coalesced message") {
				t.Fatalf("clients cannot tell %q from the error of an old server", err)
			}
			return
		}
		var again []byte
		for range count {
			again = wire.AppendField(wire.AppendField(again, Headers(AppendBlock(nil, fields.Next()))), fields.Next())
		}
		if count < 1 || count > MaxEntries || len(fields) > 0 || !bytes.Equal(again, body) {
			t.Fatalf("%d entries of %q were read as %q", count, body, again)
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add(Encode([]Outcome{{Seq: 9}, {Err: jsapi.ErrLowDiskSpace()}, {Seq: 3, Duplicate: true}}), uint8(2))
	f.Fuzz(func(t *testing.T, row []byte, further uint8) {
		if outcomes, err := Decode(row, int(further)+1); err == nil && !json.Valid(Reply("S", "q", outcomes)) {
			t.Fatalf("invalid reply %s", Reply("S", "q", outcomes))
		}
	})
}

func TestOutcomes(t *testing.T) {
	t.Parallel()
	outcomes := []Outcome{{Seq: 17}, {Seq: 3, Duplicate: true}, {Err: jsapi.WithText(jsapi.CodeBadRequest, `"x"`)}, {Seq: 18}}
	const want = `{"stream":"S","seqs":[17,3,0,18],"duplicates":[1],` +
		`"errors":[{"index":2,"code":400,"err_code":10003,"description":"\"x\""}],"queue_id":"q"}`
	if got := Reply("S", "q", outcomes); string(got) != want {
		t.Errorf("reply %s, want %s", got, want)
	}
	row := Encode(outcomes)
	if got, err := Decode(row, len(outcomes)); err != nil || !reflect.DeepEqual(got, outcomes) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	for size := range row {
		if _, err := Decode(row[:size], len(outcomes)); err == nil {
			t.Errorf("decoded the first %d bytes", size)
		}
	}
}

func TestTheLargestOutcomesFitInARow(t *testing.T) {
	t.Parallel()
	outcomes := make([]Outcome, MaxEntries)
	for i := range outcomes {
		outcomes[i] = Outcome{Seq: math.MaxUint64, Duplicate: true}
		if i < 100 {
			outcomes[i] = Outcome{Err: jsapi.WithText(jsapi.CodeBadRequest, strings.Repeat("x", 1024))}
		}
	}
	row, reply := Encode(outcomes), Reply("S", "q", outcomes)
	repeated, err := Decode(row, MaxEntries)
	if len(row) > math.MaxUint16 || err != nil || !bytes.Equal(Reply("S", "q", repeated), reply) ||
		bytes.Count(reply, []byte(omittedDescription)) != 100-maxDescriptions/1024 {
		t.Fatalf("a row of %d bytes (%v) for the reply %.200s", len(row), err, reply)
	}
}

func TestEveryJobOfAFullTenantKeepsItsReason(t *testing.T) {
	t.Parallel()
	outcomes := make([]Outcome, MaxEntries)
	for i := range outcomes {
		outcomes[i].Err = jsapi.ErrStoreFailed(`tenant "` + strings.Repeat("x", 255) + `" has reached its limit of 1 stored jobs`)
	}
	row, reply := Encode(outcomes), Reply("S", "q", outcomes)
	repeated, err := Decode(row, MaxEntries)
	if len(row) > math.MaxUint16 || err != nil || !bytes.Equal(Reply("S", "q", repeated), reply) ||
		bytes.Count(reply, []byte(`"tenant_full"`)) != MaxEntries {
		t.Fatalf("a row of %d bytes (%v) for the reply %.200s", len(row), err, reply)
	}
}
