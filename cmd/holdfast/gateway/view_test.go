package gateway

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAResultThatWasNotStoredIsAnError(t *testing.T) {
	t.Parallel()
	job := jsapi.JobInfo{Seq: 7, State: jsapi.JobDone, Result: []byte(jsapi.NotStoredPrefix + "too large"), ResultTruncated: true}
	got, err := json.Marshal(new(exchange).viewOf(&job))
	if want := `{"seq":7,"state":"done","result_truncated":true,"result_error":"too large"}`; err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
