package history

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestRecordsAreEncodedAsByMarshal(t *testing.T) {
	t.Parallel()
	at := time.Unix(1700000000, 120).UTC()
	full := jsapi.JobInfo{
		Seq: 7, ID: "i", MsgID: "m", Subject: "s.a", Tenant: "t", Key: "k", Priority: 5, State: jsapi.JobDone, Consumer: "c",
		Published: at, Started: at.Add(time.Second), Ended: at.Add(time.Minute), Worker: "w", Attempts: 2, MaxAttempts: 3,
		TraceParent: "p", Result: []byte("result"), Data: []byte("data"), Size: 4,
	}
	if !isOrdinary(&full) {
		t.Fatal("the record of an ordinary job is left to json.Marshal")
	}
	samples := []any{
		"text", `a"b`, `a\b`, "<", ">", "&", "\n", "\x7f", "\xff", "é\u2028", strings.Repeat("long", 1000),
		true, -1, time.Hour, uint64(1 << 63), at.Truncate(time.Second), at.Add(-time.Hour + 1e8), new(uint64),
		[]byte{},
		bytes.Repeat([]byte{0xff}, 5000),
		[]string{"a"},
		[]string{"a", "", "<"},
		[]jsapi.JobError{{Time: at, Reason: "nak"}},
		[]jsapi.JobSignal{{Name: "s"}},
		&jsapi.JobJournal{Entries: 1},
		&jsapi.JobLimit{},
		[]jsapi.JobWait{{Name: "w"}},
		[]jsapi.JobAsk{{ID: "a", Asked: at}},
		map[string]int{"t": 1},
		[]jsapi.JobMessage{{Topic: "t", Time: at}},
		[]uint64{1},
		[]time.Time{at},
	}
	const header = "NATS/1.0\r\nHoldfast-Job: 3.70.01000000000000000000000000000000,9\r\n\r\n"
	var e encoder
	for field := range reflect.TypeFor[jsapi.JobInfo]().Fields() {
		values := []reflect.Value{reflect.Zero(field.Type)}
		for _, sample := range samples {
			if v := reflect.ValueOf(sample); v.Kind() == field.Type.Kind() && v.CanConvert(field.Type) {
				values = append(values, v.Convert(field.Type))
			}
		}
		if len(values) == 1 {
			t.Errorf("no sample fits %s", field.Name)
		}
		for _, value := range values {
			info := full
			reflect.ValueOf(&info).Elem().FieldByIndex(field.Index).Set(value)
			want, _ := json.Marshal(&info)
			r, encodeErr := e.encode("done.s", reference{queue: 3, seq: 70, id: jobs.Name{1}, earlier: []uint64{9}}, &info)
			b, renderErr := r.AppendMessage(nil)
			got, err := record.ParseMessage(1, b)
			err = errors.Join(encodeErr, renderErr, err)
			if err != nil || !bytes.Equal(got.Payload, want) {
				t.Errorf("with %s changed: got %s, %v; want %s", field.Name, got.Payload, err, want)
			}
			if string(got.Header) != header || r.Size != len(header)+len(want) {
				t.Errorf("with %s changed: header %q, size %d", field.Name, got.Header, r.Size)
			}
		}
	}
}
