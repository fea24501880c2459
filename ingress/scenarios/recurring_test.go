package scenarios_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// recurringQueue creates the job queue S, which allows schedules, and its consumer C.
func (n *node) recurringQueue(maxMsgs int, metadata m) {
	n.T.Helper()
	metadata[jsapi.MetaJobs] = "true"
	n.CreateStream(m{"retention": "workqueue", "discard": "new", "max_msgs": maxMsgs, "allow_msg_schedules": true, "metadata": metadata})
	n.CreateConsumer("C", m{"ack_wait": time.Hour})
}

// takeFired returns the jobs that are ready, which must be those of the given sequences.
func (n *node) takeFired(want ...uint64) []sent {
	n.T.Helper()
	jobs := n.Deliveries(n.Pull("C", `{"batch":10,"no_wait":true}`))
	if got := n.Seqs(jobs); !slices.Equal(got, want) {
		n.T.Fatalf("delivered %v, want %v", got, want)
	}
	return jobs
}

func TestEachFiringIsAJobWithTheHeadersOfItsSchedule(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		n.Publish("s.plan", scheduled("@every 10s", "holdfast-priority", "9", jsapi.HdrScheduleSource, "s.in"), "x")
		n.takeFired()
		n.Publish("s.in", header("Holdfast-Priority", "1", "A", "b"), "sample")
		n.Publish("s.plan", "", "a job does not end the schedule")
		pass(11 * time.Second)
		n.FailOver()
		pass(10 * time.Second)
		if pending := n.ConsumerInfo("C").NumPending; pending != 4 {
			t.Errorf("%d jobs are pending, want 4", pending)
		}
		job := n.takeFired(4, 5, 3, 2)[0]
		want := header("A", "b", "holdfast-priority", "9", jsapi.HdrScheduler, "s.plan", jsapi.HdrScheduleNext, "2000-01-01T00:00:20Z",
			"X-Holdfast-Scheduled-At", "2000-01-01T00:00:10Z")
		if job.Subject != "s.out" || job.Header != want || job.Body != "sample" {
			t.Errorf("delivered %+v", job)
		}
		n.Call("CONSUMER.DELETE.S.C", "")
		n.CreateConsumer("C", nil) // indexes the backlog
		n.takeFired(4, 5, 3, 2)
	})
}

func TestAFiringIsSkippedWhileItsJobIsStoredOrTheQueueIsFull(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(3, m{})
		n.Publish("s.plan", scheduled("@every 10s", "Holdfast-Unique", "report"), "x")
		pass(21 * time.Second)
		job := n.takeFired(2)[0]
		pass(10 * time.Second)
		n.wantFirings(1, 2, 0)
		n.Ack(job.Reply, "")
		n.Publish("s.once", scheduled("@at 2000-01-01T00:00:45Z"), "x")
		n.Publish("s.a", "", "x")
		pass(10 * time.Second)
		n.wantFirings(1, 2, 1)
		pass(5 * time.Second)
		n.WantStored(1, 4, 5) // the job took the place of its schedule
		n.Ack(n.takeFired(4, 5)[0].Reply, "")
		pass(5 * time.Second)
		n.takeFired(6)
	})
}

func TestAOneTimeScheduleWaitsForDiskSpace(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	inWorld(t, Config{GroupFull: func(uint32) bool { return full.Load() }}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		n.Publish("s.once", scheduled("@at 2000-01-01T00:00:05Z"), "x")
		full.Store(true)
		pass(10 * time.Second)
		n.WantStored(1)
		full.Store(false)
		pass(time.Minute)
		n.takeFired(2)
	})
}

func TestBadRecurringJobsAreRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{jsapi.MetaTenantToken: "2"})
		n.Publish("s.out.busy", "", "x")
		for _, tc := range []struct{ subject, header, want string }{
			{"s.out.plan", scheduled("@daily", "Holdfast-Delay", "1s"), "Holdfast-Delay"},
			{"s.out.plan", scheduled("@daily", "Holdfast-Priority", "10"), "Holdfast-Priority"},
			{"s.out.busy", scheduled("@daily"), "holds jobs"},
			{"s.other.plan", scheduled("@daily"), "Nats-Schedule-Target: \"s.out\" must have the same tenant"},
			{"s.out.plan", scheduled("@daily", jsapi.HdrScheduleSource, "s.other"), "Nats-Schedule-Source"},
			{"s.other.job", cancelling("s.out.plan"), "Nats-Scheduler"},
		} {
			n.WantError(n.Publish(tc.subject, tc.header, ""), jsapi.CodeBadRequest, tc.want)
		}
		n.WantStored(1)
		for _, body := range []string{"a", "b"} { // the second replaces the first, although both have the unique name
			n.Publish("s.out.plan", scheduled("@daily", "Holdfast-Unique", "report"), body)
		}
		n.WantStored(1, 3)
	})
}

func TestAScheduleThatIsDeclaredAgainKeepsFiring(t *testing.T) {
	t.Parallel()
	for name, declare := range map[string]func(n *node, i string){
		"unchanged": func(n *node, i string) {
			h := scheduled("@every 5s", jsapi.HdrMsgID, i, "traceparent", i)
			want := `{"stream":"S","seq":1}`
			if i != "0" {
				h = header("traceparent", i, jsapi.HdrScheduleTarget, "s.out", jsapi.HdrSchedule, "@every 5s")
				want = `{"stream":"S","seq":1,"duplicate": true}`
			}
			n.WantAck(n.Publish("s.plan", h, "x"), want)
		},
		"new payload": func(n *node, i string) { n.Publish("s.plan", scheduled("@every 5s"), i) },
		"renewed TTL": func(n *node, _ string) { n.Publish("s.plan", scheduled("@every 5s", jsapi.HdrTTL, "7s"), "x") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(m{"retention": "workqueue", "allow_msg_schedules": true, "allow_msg_ttl": true, "metadata": m{jsapi.MetaJobs: "true"}})
				for i := range 11 {
					declare(n, fmt.Sprint(i))
					pass(3 * time.Second)
					n.wantFirings(uint64(3*(i+1)/5), 0, 0)
				}
				last := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"last_by_subj": "s.out"}).Message
				if _, leaked := jsapi.HeaderGet(last.Header, "Nats-Schedule-First"); leaked {
					t.Errorf("a job has the headers %q", last.Header)
				}
			})
		})
	}
}

func TestDeclaringAScheduleAgainKeepsAnOverdueFiring(t *testing.T) {
	t.Parallel()
	var trusted atomic.Bool
	inWorld(t, Config{AgesTrusted: func(uint32) bool { return trusted.Load() }}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"retention": "workqueue", "allow_msg_schedules": true, "allow_msg_ttl": true, "metadata": m{jsapi.MetaJobs: "true"}})
		n.Publish("s.plan", scheduled("* * * * *"), "x")
		n.PublishJob("s.expiring", jsapi.HdrTTL, "1s")
		pass(61 * time.Second) // the timers from that TTL on wait for the clock to be trusted
		n.Publish("s.plan", scheduled("* * * * *"), "x")
		n.wantFirings(0, 0, 0)
		trusted.Store(true)
		pass(2 * time.Second)
		n.wantFirings(1, 0, 0)
	})
}

func TestAChangedIntervalStartsAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		n.Publish("s.plan", scheduled("@every 5s"), "x")
		pass(3 * time.Second)
		n.Publish("s.plan", scheduled("@every 10s"), "x")
		pass(9 * time.Second)
		n.wantFirings(0, 0, 0)
		pass(2 * time.Second)
		n.wantFirings(1, 0, 0)
	})
}

func TestMaxAgeRemovesJobsButNotSchedules(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"retention": "workqueue", "allow_msg_schedules": true, "max_age": 10 * time.Second, "metadata": m{jsapi.MetaJobs: "true"}})
		n.Publish("s.plan", scheduled("* * * * *"), "x")
		n.Publish("s.a", "", "x")
		pass(61 * time.Second)
		n.WantStored(1, 3)
		n.FailOver()
		pass(time.Minute)
		n.WantStored(1, 4)
		pass(10 * time.Second)
		n.WantStored(1)
	})
}

func TestWaitsBeyondExpiryAreRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{
			"retention": "workqueue", "allow_msg_schedules": true, "allow_msg_ttl": true, "max_age": time.Hour,
			"metadata": m{jsapi.MetaJobs: "true"},
		})
		for h, want := range map[string]string{
			header("Holdfast-Delay", "4s", jsapi.HdrTTL, "2s"):        "Nats-TTL of 2s",
			scheduled("@every 4s", jsapi.HdrTTL, "2s"):                "Nats-TTL of 2s",
			scheduled("@at 2000-01-01T00:10:00Z", jsapi.HdrTTL, "5m"): "Nats-TTL of 5m0s",
			scheduled("@every 1h"):                                    "max_age of 1h0m0s",
			scheduled("@at 2000-01-02T00:00:00Z"):                     "max_age of 1h0m0s",
		} {
			n.WantError(n.Publish("s.plan", h, ""), jsapi.CodeBadRequest, want)
		}
		n.Publish("s.a", header("Holdfast-Delay", "4s", jsapi.HdrTTL, "5s"), "")
		n.Publish("s.b", scheduled("@every 59m"), "")
		n.Publish("s.c", scheduled("@every 2h", jsapi.HdrTTL, "never"), "")
		n.WantStored(1, 2, 3)
	})
}

func TestScheduleErrorsOfAJobQueueNameTheRemedy(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		config := m{"name": "S", "subjects": []string{"s.>"}, "retention": "workqueue", "metadata": m{jsapi.MetaJobs: "true"}}
		n.CreateStream(config)
		n.WantError(n.Publish("s.plan", scheduled("@daily"), ""), jsapi.CodeMessageSchedulesDisabled, "holdfast queue edit S --schedules")
		config["allow_msg_schedules"] = true
		must[jsapi.StreamUpdateResponse](n, "STREAM.UPDATE.S", config)
		for _, tc := range []struct {
			header string
			code   jsapi.ErrCode
			want   string
		}{
			{scheduled("0 0 8 L * *"), jsapi.CodeMessageSchedulesPatternInvalid, `bad day of month "L"`},
			{scheduled("0 0 8 30 2 *"), jsapi.CodeMessageSchedulesPatternInvalid, "matches no date"},
			{scheduled("@every 1h", jsapi.HdrScheduleTimeZone, "UTC"), jsapi.CodeMessageSchedulesPatternInvalid, "remove Nats-Schedule-Time-Zone"},
			{scheduled("@daily", jsapi.HdrScheduleTimeZone, "Berlin"), jsapi.CodeMessageSchedulesTimeZoneInvalid, "exact case, such as Europe/Berlin"},
			{header(jsapi.HdrSchedule, "@daily"), jsapi.CodeMessageSchedulesTargetInvalid, "Nats-Schedule-Target is missing"},
			{header(jsapi.HdrSchedule, "@daily", jsapi.HdrScheduleTarget, "t.a"), jsapi.CodeMessageSchedulesTargetInvalid, "not in queue S: use a subject that matches s.>"},
			{header(jsapi.HdrSchedule, "@daily", jsapi.HdrScheduleTarget, "s.plan"), jsapi.CodeMessageSchedulesTargetInvalid, "differs from the schedule's own"},
			{scheduled("@daily", jsapi.HdrScheduleTTL, "1m"), jsapi.CodeMessageTTLDisabled, "allow_msg_ttl"},
		} {
			n.WantError(n.Publish("s.plan", tc.header, ""), tc.code, tc.want)
		}
		n.WantStored()
	})
}

func TestAJobQueueRejectsMisspeltNATSHeaders(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		for h, want := range map[string]string{
			header("nats-schedule", "0 0 8 * * *", "nats-schedule-target", "s.out"): `"nats-schedule" would be ignored: spell it exactly Nats-Schedule`,
			header("nats-msg-id", "a"):                                         "exactly Nats-Msg-Id",
			header("NATS_MSGID", "a"):                                          "exactly Nats-Msg-Id",
			header("Nats-Ttl", "1m"):                                           "exactly Nats-TTL",
			scheduled("@daily", "Nats-Schedule-Timezone", "Asia/Tokyo"):        "exactly Nats-Schedule-Time-Zone",
			scheduled("@daily", "Nats-Schedule-TZ", "Asia/Tokyo"):              `unknown header "Nats-Schedule-TZ"`,
			header("Nats-Shedule", "@daily", jsapi.HdrScheduleTarget, "s.out"): "no effect without Nats-Schedule",
		} {
			n.WantError(n.Publish("s.plan", h, ""), jsapi.CodeBadRequest, want)
		}
		n.Publish("s.a", header("Nats-Other", "1", "nats-stream", "T", jsapi.HdrMsgID, "a", "nats-msg-id", "a"), "")
		n.takeFired(1)
	})
}

func TestJobQueuesAcceptDaysAndSpelledOutDurations(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		headers := []string{
			header(jsapi.HdrJobDelay, "5min"), header(jsapi.HdrJobTimeout, "90"), header(jsapi.HdrJobDelay, "1d"),
			scheduled("@every 2 days"), scheduled("0 8 * * *"), scheduled("0 0 9 * * 7"),
		}
		for i, h := range headers {
			n.Publish(fmt.Sprint("s.new", i), h, "")
		}
		n.WantStored(1, 2, 3, 4, 5, 6)
	})
}
