package steps

import (
	"bytes"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// mapRows has the methods of Rows that a Blob and a signal use.
type mapRows struct {
	Rows
	values map[string][]byte
}

func (r mapRows) Get(key []byte) ([]byte, bool) {
	value, ok := r.values[string(key)]
	return value, ok
}

func (r mapRows) Put(key, value []byte) { r.values[string(key)] = bytes.Clone(value) }

func (r mapRows) Delete(key []byte) { delete(r.values, string(key)) }

func TestABlobHasMoreThan256Parts(t *testing.T) {
	rows := mapRows{values: map[string][]byte{}}
	blob := Blob{Rows: rows, Key: []byte("k")}
	for _, parts := range []int{255, 256, 600, 257, 0} {
		var value []byte
		for i := range parts {
			value = append(value, bytes.Repeat([]byte{byte(i), byte(i >> 8)}, partSize/2)...)
		}
		blob.Put(value)
		if !bytes.Equal(blob.Get(), value) || len(rows.values) != parts {
			t.Errorf("a value of %d parts has %d rows, or has changed", parts, len(rows.values))
		}
	}
}

func TestAJobTakes5000Signals(t *testing.T) {
	s := Load(mapRows{values: map[string][]byte{}}, func() int { return levelOwnSignals })
	var earlier []byte
	for i := range 4999 {
		earlier = appendSignal(earlier, Signal{Name: strconv.Itoa(i), Time: 1})
	}
	s.blobOf(rowkind.StepSignals, 1).Put(earlier)
	s.putHead(1, &head{signalCount: 4999})
	if _, err := s.Signal(1, Signal{Name: "last"}, 1); err != nil {
		t.Fatal(err)
	}
	_, err := s.Signal(1, Signal{Name: "more"}, 1)
	if err == nil || !strings.Contains(err.Error(), "has 5000 signals") {
		t.Errorf("got %v", err)
	}
}
