package outbox

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAmbiguousRowsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	for headers, want := range map[string]string{
		`{"holdfast-delay": "3M"}`:                       "true",
		`{"Nats-Schedule": "*/90 * * * *"}`:              "true",
		`{"Holdfast-Delay": "3m", "Holdfast-Key": "3M"}`: "",
	} {
		m, err := (&row{ID: "a", Subject: "q.a", Headers: []byte(headers)}).toMessage()
		if err != nil || m.Header.Get(jsapi.HdrKeepMeaning) != want {
			t.Errorf("%s: %+v, %v", headers, m, err)
		}
	}
}
