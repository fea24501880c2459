package history

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestRecordsAreEncodedAsByMarshal(t *testing.T) {
	t.Parallel()
	at := time.Unix(1700000000, 120).UTC()
	full := jsapi.JobInfo{
		Seq: 7, ID: "i", MsgID: "m", Subject: "s.a", Tenant: "t", Key: "k", Priority: 5, State: jsapi.JobDone, Consumer: "c",
		Published: at, Started: at.Add(time.Second), Ended: at.Add(time.Minute), Worker: "w", Attempts: 2, MaxAttempts: 3,
		TraceParent: "p", Result: []byte("result"), Data: []byte("data"), Size: 4,
	}
	if !isOrdinary(full) {
		t.Fatal("the record of an ordinary job is left to json.Marshal")
	}
	samples := []any{
		"text", `a"b`, `a\b`, "<", ">", "&", "\n", "\x7f", "\xff", "é\u2028", strings.Repeat("long", 1000),
		true, -1, uint64(1 << 63), at.Truncate(time.Second),
		[]byte{},
		bytes.Repeat([]byte{0xff}, 5000),
		[]string{"a"},
		[]string{"a", "", "<"},
		[]jsapi.JobError{{Time: at, Reason: "nak"}},
	}
	for field := range reflect.TypeFor[jsapi.JobInfo]().Fields() {
		values := []reflect.Value{reflect.Zero(field.Type)}
		for _, sample := range samples {
			if v := reflect.ValueOf(sample); v.Kind() == field.Type.Kind() && v.CanConvert(field.Type) {
				values = append(values, v.Convert(field.Type))
			}
		}
		for _, value := range values {
			info := full
			reflect.ValueOf(&info).Elem().FieldByIndex(field.Index).Set(value)
			want, _ := json.Marshal(&info)
			if got, err := encodeRecord(&info); err != nil || !bytes.Equal(got, want) {
				t.Errorf("with %s changed: got %s, %v; want %s", field.Name, got, err, want)
			}
		}
	}
}
