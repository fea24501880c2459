package codec

import (
	"encoding/binary"
	"math"
	"slices"
	"testing"
)

type sample struct {
	first, second, bounded, fixed uint64
	signed                        int64
	text                          string
}

func readSample(r *Reader) (s sample) {
	r.Uvarints(&s.first, &s.second)
	s.bounded = r.UpTo(7)
	s.signed = r.Varint()
	s.fixed = r.BigEndian(4)
	s.text = r.Text()
	return s
}

func encodeSample(s sample) []byte {
	value := AppendUvarints(nil, s.first, s.second, s.bounded)
	value = binary.AppendVarint(value, s.signed)
	value = binary.BigEndian.AppendUint32(value, uint32(s.fixed))
	return AppendField(value, s.text)
}

func TestOnlyAWholeValueIsComplete(t *testing.T) {
	want := sample{first: 300, second: math.MaxUint64, bounded: 7, signed: math.MinInt64, fixed: 0x01020304, text: "text"}
	value := encodeSample(want)
	r := Reader{Rest: value}
	if got := readSample(&r); got != want || !r.Complete() {
		t.Fatalf("read %+v and left %+v, want %+v", got, r, want)
	}
	for size := range value {
		r := Reader{Rest: value[:size]}
		if got := readSample(&r); got.text != "" || !r.Failed || r.Complete() {
			t.Errorf("the first %d bytes gave %+v and left %+v", size, got, r)
		}
	}
	r = Reader{Rest: append(value, 0)}
	if readSample(&r); r.Failed || r.Complete() {
		t.Errorf("an extra byte left %+v", r)
	}
}

func TestReadsAfterAFailureReturnZeros(t *testing.T) {
	for name, value := range map[string][]byte{
		"a number above its limit": encodeSample(sample{bounded: 8, signed: 1, fixed: 1, text: "text"}),
		"a number that overflows":  append(slices.Repeat([]byte{0xff}, 11), 1, 1, 1),
	} {
		r := Reader{Rest: value}
		if got := readSample(&r); got != (sample{}) || !r.Failed {
			t.Errorf("%s gave %+v and left %+v", name, got, r)
		}
	}
}

func TestAppendingToAFieldKeepsTheRest(t *testing.T) {
	r := Reader{Rest: AppendField(AppendField(nil, "first"), "second")}
	_ = append(r.Field(), "overwritten"[:2]...)
	if got := r.Text(); got != "second" {
		t.Errorf("the second field is %q", got)
	}
}
