package console

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestSecurityHiddenPayloadsIncludeMessagesErrorFieldsAndWhyAJobIsPutOff(t *testing.T) {
	t.Parallel()
	p := newJobPreview(&jsapi.JobInfo{
		PutOff:         `the value "secret" is no number`,
		Limit:          &jsapi.JobLimit{Name: "sites", Value: "secret"},
		Errors:         []jsapi.JobError{{Fields: `{"card":"secret"}`}},
		UnreadMessages: []jsapi.JobMessage{{Topic: "chat", Value: []byte("secret")}},
	})
	for _, want := range []int{4, 0} {
		if text, err := json.Marshal(p); err != nil || strings.Count(string(text), "secret") != want {
			t.Errorf("want %d secrets in %s (%v)", want, text, err)
		}
		p.hideContents()
	}
}
