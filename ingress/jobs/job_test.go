package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func block(lines ...string) []byte {
	return []byte(jsapi.HeaderVersion + strings.Join(append(lines, "", ""), "\r\n"))
}

func in(d time.Duration) string { return time.Unix(0, start).Add(d).Format(time.RFC3339Nano) }

func TestBadHeadersAreRejectedByName(t *testing.T) {
	t.Parallel()
	open, long := Rules{MaxPriority: 9}, strings.Repeat("x", 256)
	for _, tt := range []struct {
		rules  Rules
		header []byte
		want   string
	}{
		{open, block("Holdfast-Delay: 10x"), `invalid Holdfast-Delay "10x": use a duration`},
		{open, block("Holdfast-Delay: -1s"), "invalid Holdfast-Delay"},
		{open, block("Holdfast-Delay: 8784h1s"), "from 0s to 8784h"},
		{open, block("Holdfast-Delay:  "), "Holdfast-Delay is empty: use a duration"},
		{open, block("Holdfast-Deliver-At: 2030-01-01"), "use an RFC 3339 time"},
		{open, block("Holdfast-Deliver-At: " + in(jsapi.MaxJobDelay+1)), "at most 366 days"},
		{open, block("Holdfast-Deliver-At: 9999-01-01T00:00:00Z"), "at most 366 days"},
		{open, block("Holdfast-Delay: 1s", "Holdfast-Deliver-At: "+in(0)), "cannot be combined"},
		{open, block("Holdfast-Delay: 1s", "Nats-Schedule: @hourly"), "Holdfast-Delay cannot be combined with Nats-Schedule"},
		{open, block("Holdfast-Priority: 10"), "from 0 to 9"},
		{open, block("Holdfast-Priority: -"), "invalid Holdfast-Priority"},
		{open, block("Holdfast-Key: a", "holdfast-key: a"), "holdfast-key is repeated"},
		{open, block("Holdfast-Ack: quorum", "Holdfast-Ack: quorum"), "Holdfast-Ack is repeated"},
		{open, block("Holdfast-Key"), "Holdfast-Key is empty"},
		{open, block("Holdfast-Key: " + long), "Holdfast-Key has 256 bytes"},
		{open, block("Holdfast-Unique: " + long), "Holdfast-Unique has 256 bytes"},
		{open, block("Holdfast-Tenant: " + long), "Holdfast-Tenant has 256 bytes"},
		{open, block("Holdfast-Dealy: 1s"), `unknown header "Holdfast-Dealy": a job queue accepts Holdfast-Delay`},
		{open, block("Holdfast-Max-Attempts: 0"), `invalid Holdfast-Max-Attempts "0": use a number from 1 to 10000`},
		{open, block("holdfast-max-attempts: 10001"), "invalid Holdfast-Max-Attempts"},
		{open, block("Holdfast-Max-Attempts: -1"), "invalid Holdfast-Max-Attempts"},
		{open, block("Holdfast-Timeout: 999ms"), `invalid Holdfast-Timeout "999ms": use a duration from 1s to 8784h`},
		{open, block("Holdfast-Timeout: 367d"), "invalid Holdfast-Timeout"},
		{open, block("Holdfast-Timeout:"), "Holdfast-Timeout is empty"},
		{open, block("HOLDFAST_DELAY: 1s"), "unknown header"},
		{open, block("Holdfast-Dead-Reason: nak"), "unknown header"},
		{Rules{MaxPriority: 4}, block("Holdfast-Priority: 5"), "holdfast.max_priority: use a number from 0 to 4"},
		{Rules{MaxAge: time.Hour}, block("Holdfast-Delay: 1h"), "max_age of 1h0m0s"},
		{Rules{MaxAge: time.Hour}, block("Holdfast-Deliver-At: " + in(time.Hour)), "Holdfast-Deliver-At delays"},
		{open, block("Holdfast-Delay: 367d"), "such as 90s or 2d"},
		{open, block("Holdfast-Delay: 4s", "Nats-TTL: 2s"), "below its Nats-TTL of 2s"},
		{open, block("Nats-TTL: 60", "Holdfast-Deliver-At: "+in(time.Minute)), "below its Nats-TTL of 1m0s"},
		{Rules{KeyFromSubject: true}, block("Holdfast-Key: a"), "holdfast.key_from"},
		{Rules{TenantToken: 2}, block("Holdfast-Tenant: a"), "Holdfast-Tenant is not accepted"},
		{Rules{TenantToken: 3}, nil, "at least 3 tokens"},
		{Rules{TenantToken: 2}, block("Nats-Schedule: @hourly", "Nats-Schedule-Target: jobs"), "at least 2 tokens"},
	} {
		_, err := tt.rules.Check("jobs.a", tt.header, start)
		if err == nil || err.ErrCode != jsapi.CodeBadRequest || !strings.Contains(err.Description, tt.want) {
			t.Errorf("%q: error %v, want %q", tt.header, err, tt.want)
		}
	}
}

func read(t *testing.T, rules Rules, subject string, lines ...string) Job {
	t.Helper()
	rules.MaxPriority = 9
	m := &record.Message{Seq: 7, Time: start, Subject: subject, Header: block(lines...)}
	unique, err := rules.Check(subject, m.Header, start)
	job, ok := rules.Read(m)
	if err != nil || !ok || unique != job.Unique || job.Seq != 7 || job.Time != start {
		t.Fatalf("%q: job %+v, %t, error %v", lines, job, ok, err)
	}
	return job
}

func TestHeadersSetTimeAndPriority(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]struct {
		delay    time.Duration
		priority uint8
	}{
		"Other: 1":             {0, 4},
		"Holdfast-Ack: quorum": {0, 4},
		"Holdfast-Key: " + strings.Repeat("x", 255):              {0, 4},
		"Holdfast-Delay: 0s":                                     {0, 4},
		"holdfast-delay:90s ":                                    {90 * time.Second, 4},
		"Holdfast-Delay: 5min":                                   {5 * time.Minute, 4},
		"Holdfast-Delay: 8784h":                                  {jsapi.MaxJobDelay, 4},
		"Holdfast-Deliver-At: " + in(jsapi.MaxJobDelay):          {jsapi.MaxJobDelay, 4},
		"Holdfast-Deliver-At: " + strings.ToLower(in(time.Hour)): {time.Hour, 4},
		"Holdfast-Deliver-At: 0001-01-01T00:00:00+02:00":         {0, 4},
		"HOLDFAST-PRIORITY: 0":                                   {0, 0},
		"Holdfast-Priority: 9":                                   {0, 9},
	} {
		if job := read(t, Rules{}, "jobs", line); job.Due != start+int64(want.delay) || job.Priority != want.priority {
			t.Errorf("%q: %+v, want %+v", line, job, want)
		}
	}
}

func TestNamesAreScoped(t *testing.T) {
	t.Parallel()
	const key, unique = "Holdfast-Key: k", "Holdfast-Unique: u"
	base := read(t, Rules{}, "jobs.a", key, unique)
	if other := read(t, Rules{}, "jobs.b", key, unique); other.Key != base.Key || other.Unique == base.Unique {
		t.Error("a key must span subjects, and a unique name must not")
	}
	tenant := read(t, Rules{}, "jobs.a", key, unique, "Holdfast-Tenant: a")
	if tenant.Key == base.Key || tenant.Unique == base.Unique || tenant.Tenant == base.Tenant {
		t.Error("tenants share names")
	}
	if read(t, Rules{TenantToken: 2}, "jobs.a", key, unique) != tenant {
		t.Error("the subject token is not the tenant")
	}
	if read(t, Rules{KeyFromSubject: true}, "k").Key != base.Key {
		t.Error("the subject is not the key")
	}
}

func TestScheduleIsNotAJob(t *testing.T) {
	t.Parallel()
	header := block("Nats-Schedule: @hourly", "Holdfast-Unique: u")
	if unique, err := (Rules{}).Check("jobs", header, start); err != nil || unique != (Name{}) {
		t.Errorf("Check = %x, %v", unique, err)
	}
	if _, ok := (Rules{}).Read(&record.Message{Subject: "jobs", Header: header}); ok {
		t.Error("a schedule is a job")
	}
	read(t, Rules{}, "jobs", "Nats-Schedule: ", "Nats-Scheduler: hourly")
}

func TestEveryJobHeaderIsParsed(t *testing.T) {
	t.Parallel()
	var h headers
	fields := map[*[]byte]bool{nil: true}
	for _, name := range jsapi.JobHeaders() {
		field := h.fieldFor([]byte(name))
		if fields[field] {
			t.Errorf("%s has no field of its own", name)
		}
		fields[field] = true
	}
}
