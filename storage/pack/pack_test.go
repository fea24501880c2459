package pack

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestARecordRendersToItsSize(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	var w Writer
	for range 2000 {
		n, unit := r.Uint64()>>r.IntN(65), int64(math.Pow10(r.IntN(11)))
		at := int64(r.Uint64()) / unit * unit
		w.Literal("h")
		w.Number(n)
		w.BeginPayload()
		w.Time(at)
		w.Text("\x00\x03")
		w.Time(1)
		w.Base64([]byte("abcd"))
		rec := w.Record("s")
		header := fmt.Sprint("h", n)
		payload := time.Unix(0, at).UTC().Format(time.RFC3339Nano) + "\x00\x031970-01-01T00:00:00.000000001ZYWJjZA=="
		b, renderErr := rec.AppendMessage([]byte("x"))
		m, parseErr := record.ParseMessage(1, b[1:])
		alone, err := rec.AppendHeader(nil)
		err = errors.Join(err, renderErr, parseErr)
		if err != nil || string(alone) != header || string(m.Header) != header ||
			string(m.Payload) != payload || rec.Size != len(header+payload) {
			t.Fatalf("got %q and %q of size %d, %v; want %q and %q", m.Header, m.Payload, rec.Size, err, header, payload)
		}
	}
}

func sampleRecords() (records []Record) {
	var w Writer
	for i := range MaxRecords {
		w.Literal(fmt.Sprint("header", i%3))
		w.BeginPayload()
		w.Number(uint64(i))
		r := w.Record(fmt.Sprint("s.", i%200))
		r.Seq, r.Time = uint64(i+1), int64(1e18+i*i)
		records = append(records, r)
	}
	return records
}

func TestAPackReturnsItsRecords(t *testing.T) {
	t.Parallel()
	all := sampleRecords()
	rest := []Record{all[0], all[7]}
	for _, c := range []struct {
		row  []byte
		want []Record
	}{{Append(nil, all), all}, {AppendRest(nil, MaxRecords, rest), rest}} {
		var got []Record
		err := Each(MaxRecords, c.row, func(r Record) bool {
			got = append(got, r)
			return true
		})
		if err != nil || !reflect.DeepEqual(got, c.want) || IsRest(c.row) != (len(c.want) < MaxRecords) {
			t.Errorf("got %d records, %v; want %d", len(got), err, len(c.want))
		}
		if _, err := record.ParseMessage(1, c.row); !errors.Is(err, record.ErrFormat) {
			t.Errorf("a pack was taken for a message: %v", err)
		}
	}
}

func FuzzEach(f *testing.F) {
	row := Append(nil, sampleRecords()[:4])
	for n := range len(row) + 1 {
		f.Add(row[:n])
	}
	f.Fuzz(func(t *testing.T, row []byte) {
		err := Each(4, row, func(r Record) bool {
			if _, err := r.AppendMessage(nil); r.Seq < 1 || r.Seq > 4 || (err != nil && !errors.Is(err, record.ErrFormat)) {
				t.Errorf("record %d: %v", r.Seq, err)
			}
			return true
		})
		if err != nil && !errors.Is(err, record.ErrFormat) {
			t.Error(err)
		}
	})
}

func FuzzResolve(f *testing.F) {
	var w Writer
	w.Base64Of([]byte("abc"), 1, 7)
	linked := w.Record("s")
	linked.Seq = 2
	row := AppendLinked(nil, []Record{sampleRecords()[0], linked})
	for n := range len(row) + 1 {
		f.Add(row[:n])
	}
	f.Fuzz(func(t *testing.T, row []byte) {
		whole, err := Resolve(2, row, func(Target) ([]byte, error) { return []byte("abcd"), nil })
		if err != nil && !errors.Is(err, record.ErrFormat) {
			t.Error(err)
		}
		if err == nil && readMark(row) == markLinked {
			if err := Each(2, whole, func(Record) bool { return true }); err != nil || readMark(whole) != markNew {
				t.Errorf("resolved to %x: %v", whole, err)
			}
		}
	})
}
