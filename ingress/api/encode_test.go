package api

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAShortenedJobListContinuesAtItsFirstOmittedJob(t *testing.T) {
	t.Parallel()
	var page, got jsapi.JobListResponse
	for seq := range uint64(100) {
		page.Jobs = append(page.Jobs, jsapi.JobInfo{Seq: 2 * (seq + 1)})
	}
	var body []byte
	c := &Call{Reply: func(b []byte) { body = b }, Limit: func() (int, string) { return 2000, "" }}
	c.Answer(page)
	if err := json.Unmarshal(body, &got); err != nil || len(body) > 2000 || len(got.Jobs) == 0 ||
		got.Next != got.Jobs[len(got.Jobs)-1].Seq+2 {
		t.Fatalf("answered %s (%v)", body, err)
	}
}
