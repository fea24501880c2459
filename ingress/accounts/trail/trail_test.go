package trail

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

func request(subject, body, reply string, target *Target) *Request {
	parsed, _ := jsapi.ParseRequest(jsapi.DefaultPrefix, jsapi.DefaultPrefix+"."+subject)
	return &Request{Request: parsed, Account: "A", Body: []byte(body), Reply: []byte(reply), Target: target}
}

func TestLines(t *testing.T) {
	t.Parallel()
	target := &Target{Messages: 7, Config: []byte(`{"max_age":0,"metadata":{"a":"1"}}`)}
	const unavailable = `{"error":{"err_code":10008,"description":"unavailable"}}`
	for _, c := range []struct {
		request *Request
		want    string
	}{
		{request("STREAM.DELETE.S", "", `{}`, target), "map[action:delete messages:7]"},
		{request("STREAM.PURGE.S", `{"filter":"s.a"}`, `{"purged":3}`, nil), "map[action:purge filter:s.a messages:3]"},
		{request("STREAM.PURGE.S", "", `{"error":{"err_code":10059}}`, target), ""},
		{request("STREAM.PURGE.S", "", unavailable, nil), ""},
		{request("STREAM.PURGE.S", "", unavailable, target), "map[action:purge error:unavailable]"},
		{request("STREAM.UPDATE.S", "", `{"config":{"max_age":0,"metadata":{"a":"1","_nats.ver":"2"}}}`, target), ""},
		{
			request("STREAM.UPDATE.S", "", `{"config":{"max_age":5}}`, target),
			`map[action:edit changes:map[max_age:5, was 0 metadata.a:unset, was "1"]]`,
		},
		{request("CONSUMER.CREATE.S", "", `{"config":{}}`, target), ""},
		{request("CONSUMER.DELETE.S.ephemeral", "", `{}`, nil), ""},
		{request("CONSUMER.PAUSE.S.W", "", `{"paused":false}`, target), "map[action:resume consumer:W]"},
		{request("JOB.SCHEDULE.S", `{"name":"n","data":"c2VjcmV0"}`, `{"changed":true}`, target), ""},
		{
			request("JOB.SCHEDULE.S", `{"action":"delete","name":"n","data":"c2VjcmV0"}`, `{"changed":true}`, target),
			"map[action:delete schedule name:n]",
		},
	} {
		core, logs := observer.New(zap.InfoLevel)
		tasks := scope.New()
		New(zap.New(core), tasks, noOrigins{}).Record(c.request)
		tasks.Close()
		var got string
		for _, line := range logs.All() {
			fields := line.ContextMap()
			delete(fields, "account")
			delete(fields, "stream")
			got += fmt.Sprint(fields)
		}
		if got != c.want {
			t.Errorf("%v with the reply %s: got %q, want %q", c.request.Verb, c.request.Reply, got, c.want)
		}
	}
}

func TestAFloodIsSummarizedAndHidesNoOtherAction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		tasks := scope.New()
		defer tasks.Close()
		trail := New(zap.New(core), tasks, noOrigins{})
		for i := range 1000 {
			trail.Record(request("STREAM.PURGE.S", "", `{"purged":2}`, nil))
			trail.Record(request(fmt.Sprint("STREAM.PURGE.S", i), "", `{"purged":2}`, nil))
		}
		trail.Record(request("STREAM.DELETE.S999", "", `{}`, nil))
		<-time.After(period + time.Second)
		var purged uint64
		for _, line := range logs.All() {
			messages, _ := line.ContextMap()["messages"].(uint64)
			purged += messages
		}
		const purges, summaries = linesPerStream + maxStreams - 1, 2
		deletes := logs.FilterField(zap.String("action", "delete")).Len()
		if purged != 4000 || deletes != 1 || logs.Len() != purges+summaries+deletes {
			t.Errorf("%d lines count %d messages and %d deletes", logs.Len(), purged, deletes)
		}
		logs.TakeAll()
		trail.Record(request("STREAM.PURGE.S", "", `{"purged":2}`, nil))
		synctest.Wait()
		if logs.Len() != 1 {
			t.Errorf("%d lines in the next period, want 1", logs.Len())
		}
	})
}

type noOrigins struct{}

func (noOrigins) Note(_, _ string)                                     {}
func (noOrigins) Describe(context.Context, string, string) []zap.Field { return nil }
