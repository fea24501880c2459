package outbox

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestLabelsMayBeAnObject(t *testing.T) {
	t.Parallel()
	for labels, want := range map[string]string{
		`{"site": "a", "order": 17}`: `{"order":"17","site":"a"}`,
		`"{\"order\":\"17\"}"`:       `{"order":"17"}`,
		`{"order": null}`:            "is null or nested",
		`{"order": "a\nb"}`:          "has a control character",
	} {
		m, err := (&row{ID: "a", Subject: "q.a", Headers: []byte(`{"Holdfast-Labels": ` + labels + `}`)}).toMessage()
		isRejected := isInvalid(err) && strings.Contains(err.Error(), want)
		if !isRejected && (err != nil || m.Header.Get(jsapi.HdrJobLabels) != want) {
			t.Errorf("%s: %+v, %v", labels, m, err)
		}
	}
}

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
