package scenarios_test

import (
	"bytes"
	"encoding/json"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage"
)

// respell rewrites the job rows of the queue, in which release 0.8.0 has stored durations as they were given.
func (n *node) respell(replacer *strings.Replacer) {
	n.T.Helper()
	row, _ := n.Directory().Row("A", "S")
	n.EditStore(func(b *storage.Batch) {
		_, err := n.Group.Store.JobRows(row.ID, nil, []byte{0xff}, 1000, func(key, value []byte) bool {
			b.PutJobRow(row.ID, bytes.Clone(key), []byte(replacer.Replace(string(value))))
			return true
		})
		if err != nil {
			n.T.Fatal(err)
		}
	})
}

// wantAmbiguous checks whether the reply to a request rejects a spelling.
func (n *node) wantAmbiguous(want bool, verb string, req m) {
	n.T.Helper()
	body, err := json.Marshal(req)
	if err != nil {
		n.T.Fatal(err)
	}
	got := n.Reply(n.Send(jsapi.DefaultPrefix+"."+verb, "", string(body))).Body
	rejected := strings.Contains(got, "is ambiguous") || strings.Contains(got, "has no unit")
	if rejected != want || strings.Contains(got, `"error"`) != want {
		n.T.Errorf("%s %s: %s", verb, body, got)
	}
}

func TestOnlyAStoredScheduleMayBeAmbiguous(t *testing.T) {
	t.Parallel()
	schedules := func(prefix string) []m {
		return []m{
			everyMinute(m{"name": prefix + "a", "pattern": "@every 3M"}),
			everyMinute(m{"name": prefix + "b", "pattern": "0 12 * * ? *"}),
			everyMinute(m{"name": prefix + "c", "pattern": "*/90 * * * *"}),
			everyMinute(m{"name": prefix + "d", "headers": m{jsapi.HdrJobTimeout: "3M"}}),
		}
	}
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for _, req := range schedules("old") { // as release 0.8.0 has stored them
			headers, _ := req["headers"].(m)
			kept := m{jsapi.HdrKeepMeaning: "true"}
			maps.Copy(kept, headers)
			req["headers"] = kept
			n.wantAmbiguous(false, "JOB.SCHEDULE.S", req)
		}
		for _, req := range schedules("new") {
			n.wantAmbiguous(true, "JOB.SCHEDULE.S", req)
		}
		for _, req := range schedules("old") {
			n.wantAmbiguous(false, "JOB.SCHEDULE.S", req)
			req["data"] = []byte("other")
			n.wantAmbiguous(false, "JOB.SCHEDULE.S", req)
		}
		n.wantAmbiguous(true, "JOB.SCHEDULE.S", everyMinute(m{"name": "olda", "pattern": "@every 4M"}))
		pass(3*time.Minute + time.Second)
		n.wantFirings(2) // those with an interval
	})
}

func TestOnlyStoredHeadersMayBeAmbiguous(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.wantRejected("ambiguous", "holdfast-delay", "3M")
		n.wantRejected("ambiguous", jsapi.HdrJobTimeout, "1 M")
		n.wantRejected("ambiguous", jsapi.HdrJobBackoff, "3M,1h")
		n.wantRejected("ambiguous", jsapi.HdrJobBackoff, "1s, 3M")
		n.PublishJob("s.a", jsapi.HdrJobDelay, "3M", jsapi.HdrKeepMeaning, "true")
		n.PublishJob("s.a", jsapi.HdrJobDelay, "2M60S", jsapi.HdrJobKey, "3M")
		pass(3*time.Minute - time.Second)
		n.wantFirings(0)
		pass(2 * time.Second)
		n.wantFirings(2)
	})
}

func TestOnlyStoredSettingsMayBeAmbiguous(t *testing.T) {
	t.Parallel()
	try := func(n *node, number string, want bool) {
		for _, req := range []m{
			{"consumer": m{jsapi.MetaRate: number + "/M"}},
			{"consumer": m{jsapi.MetaTenantRate: number + "/2M"}},
			{"consumer": m{jsapi.MetaRetryMax: number + "M"}},
			{"queue": m{jsapi.MetaBatchKeep: number}},
			{"tenants": m{"acme": m{"rate": number + "/M"}}},
		} {
			n.wantAmbiguous(want, "JOB.CONFIGURE.S", req)
		}
		undo := m{"task": "undo", "headers": m{jsapi.HdrJobTimeout: number + "M"}}
		n.wantAmbiguous(want, "JOB.DECLARE.S", m{"failure_tasks": m{"trip": undo}})
	}
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.configureQueue(m{
			"consumer": m{jsapi.MetaRate: "90/m", jsapi.MetaTenantRate: "90/2m", jsapi.MetaRetryMax: "1h30m"},
			"queue":    m{jsapi.MetaBatchKeep: "90s"},
			"tenants":  m{"acme": m{"rate": "90/m"}},
		})
		n.declareUndo(m{jsapi.HdrJobTimeout: "90m"})
		n.respell(strings.NewReplacer("90/m", "90/M", "90m", "90M"))
		try(n, "90", false)
		try(n, "91", true)
		n.wantAmbiguous(true, "JOB.DECLARE.S", m{"task_options": m{"a": m{jsapi.HdrJobTimeout: "3M"}}})
	})
}

func TestRequestsAndRepliesRejectAnAmbiguousDuration(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		n.wantAmbiguous(true, "JOB.RUN.S", m{"seq": 1, "delay": "3M"})
		n.wantAmbiguous(true, "JOB.INFO.S", m{"seq": 1, "wait": "1M"})
		n.wantAmbiguous(true, "JOB.STATS.S", m{"since": "3M"})
		job := n.WantJobs(1)[0]
		for body, headers := range map[string]string{
			"+SNOOZE 3M": "", "+WPI 3M": "", "-NAK 3M": "", jsapi.ReplySignal + " go 3M": "",
			"-NAK busy": header(jsapi.HdrJobRetryAfter, "3M"), "-NAK": header("X-Holdfast-Hold", "queue 3M"),
		} {
			if got := n.Reply(n.Send(job.Reply, headers, body)).Body; !strings.Contains(got, "is ambiguous") {
				t.Errorf("%s: %q", body, got)
			}
		}
		n.confirm(job, "+ACK 3M", "")
	})
}
