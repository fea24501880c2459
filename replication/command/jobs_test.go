package command

import (
	"errors"
	"math"
	"reflect"
	"testing"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestJobRowsRoundTripAndRejectMalformedBodies(t *testing.T) {
	t.Parallel()
	want := []JobRow{
		{JobDeleteRange, []byte("a"), []byte("c")}, {JobPut, []byte("b"), []byte("value")}, {JobDelete, []byte("d"), []byte{}},
	}
	b := NewBuilder(0)
	for _, row := range want {
		b.JobRow(7, row.Op, string(row.Key), row.Value)
	}
	body := b.Finish(&Header{})[HeaderSize+frameSize:]
	var got []JobRow
	err := EachJobRow(body, func(stream record.StreamID, row JobRow) {
		if stream == 7 {
			got = append(got, row)
		}
	})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v", got, err)
	}
	for _, bad := range [][]byte{body[:3], body[:len(body)-1], {0, 0, 0, 7, 3, 0, 0, 0, 0}} {
		if err := EachJobRow(bad, func(record.StreamID, JobRow) {}); !errors.Is(err, record.ErrFormat) {
			t.Errorf("%x: %v", bad, err)
		}
	}
}

func TestAJobRowThatIsTooLongIsNeverEncoded(t *testing.T) {
	t.Parallel()
	panics := func(key, value int) (panicked bool) {
		defer func() { panicked = recover() != nil }()
		NewBuilder(0).JobRow(7, JobPut, string(make([]byte, key)), make([]byte, value))
		return false
	}
	const most = math.MaxUint16
	if panics(most, most) || !panics(most+1, 0) || !panics(1, most+1) {
		t.Errorf("a key and a value may have up to %d bytes", most)
	}
}
