package jsapi

import "testing"

func usualPulls() []string {
	return []string{
		`{"batch":1}`, `{"expires":30000000000,"batch":1,"idle_heartbeat":5000000000}`,
		`{"batch":100,"no_wait":true}`, `{"batch":0,"max_bytes":1024,"no_wait":false}`,
		`{"batch":8,"expires":30000000000,"holdfast_coalesce":true,"holdfast_worker":"mailer:1"}`,
	}
}

func TestUsualPullsAreScanned(t *testing.T) {
	t.Parallel()
	for _, body := range usualPulls() {
		if _, ok := scanNextJSON([]byte(body)); !ok {
			t.Errorf("%s is left to encoding/json", body)
		}
	}
}

func FuzzScannedPullsMatchUnmarshal(f *testing.F) {
	for _, body := range append(usualPulls(),
		`}`, `{}`, `{"batch":1,}`, `{"batch":1}}`, `{"batch":1`, `{"batch"}`, `{"batch":}`, `{"batch":01}`, `{"batch":-1}`,
		`{"batch":1.5}`, `{"batch":true}`, `{"batch":1,"batch":2}`, `{"batch":1}{"batch":2}`, `{"no_wait":1}`,
		`{"expires":9223372036854775808}`, `{"batch":1,"group":"g"}`, `{"Batch":2}`, `{"batch": 2}`,
		`{"holdfast_worker":"}`, `{"holdfast_worker":"a,b"}`, `{"holdfast_worker":"a\"b"}`, `{"holdfast_worker":"ü"}`,
	) {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if got, ok := scanNextJSON(body); ok {
			if want, err := unmarshalNext(body); err != nil || got != want {
				t.Errorf("%q: scanned %+v, unmarshalled %+v, %v", body, got, want, err)
			}
		}
	})
}
