package holdfast

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
)

type memorySchedule struct {
	Schedule

	job     Request
	tenant  string
	pattern cron.Pattern
	next    time.Time
	late    []time.Time // the firings that wait for the end of holder
	holder  *memoryJob
}

// maxLateFirings is the server's limit for one schedule.
const maxLateFirings = 10

// memorySchedules are the schedules of a test client.
type memorySchedules struct{ stored []*memorySchedule }

// apply serves a SCHEDULE request, which stores or deletes a schedule. An unchanged schedule keeps its next firing.
func (s *memorySchedules) apply(queue string, tenantToken int, request *apiRequest, now time.Time) error {
	if isBadName(request.Name) {
		return rejectedf("invalid name of a schedule: use 1 to 255 bytes")
	}
	if request.Action == "delete" {
		return s.remove(queue, request)
	}
	tenant := scheduledTenant(tenantToken, request)
	same := func(other *memorySchedule) bool { return other.isNamed(queue, request.Name) && other.tenant == tenant }
	job, err := scheduledJob(queue, tenantToken, request)
	if err != nil {
		return err
	}
	pattern, err := parsePattern(strings.TrimSpace(request.Pattern), request.TimeZone)
	if err != nil {
		return err
	}
	schedule, next := Schedule{request.Name, request.Pattern, request.TimeZone, request.Overlap}, nextFiring(pattern, now)
	old := new(memorySchedule)
	if i := slices.IndexFunc(s.stored, same); i >= 0 {
		old = s.stored[i]
	}
	if old.Schedule == schedule {
		next = old.next
	}
	if next.IsZero() {
		return rejectedf("%.64q never fires: use a date that exists and is in the future", request.Pattern)
	}
	stored := &memorySchedule{schedule, job, tenant, pattern, next, old.late, old.holder}
	s.stored = append(slices.DeleteFunc(s.stored, same), stored)
	return nil
}

func parsePattern(text, zoneName string) (pattern cron.Pattern, err error) {
	var zone *time.Location
	if zoneName != "" {
		zone, err = time.LoadLocation(zoneName)
	}
	if err != nil || zoneName == "Local" {
		return pattern, rejectedf("unknown time zone %.64q: use an IANA name such as Europe/Berlin, or import time/tzdata",
			zoneName)
	}
	pattern, err = cron.Jobs.Parse(text, zone)
	if err := cmp.Or(err, cron.Check(text)); err != nil {
		return pattern, rejectedf("%v", err)
	}
	return pattern, nil
}

// nextFiring returns the first firing after a time, or the zero time if there is none.
func nextFiring(pattern cron.Pattern, after time.Time) time.Time {
	switch next := time.Unix(0, pattern.First(after.UnixNano())); {
	case pattern.Interval() > 0:
		return after.Add(pattern.Interval())
	case next.After(after):
		return next.UTC()
	}
	return time.Time{}
}

func (s *memorySchedule) isNamed(queue, name string) bool {
	return s.job.Queue == queue && s.Name == name
}

// remove deletes the schedule of a request. It rejects a request without a tenant if several tenants have the name.
func (s *memorySchedules) remove(queue string, request *apiRequest) error {
	anyTenant := request.Tenant == "" && !request.withoutTenant
	others := slices.DeleteFunc(slices.Clone(s.stored), func(other *memorySchedule) bool {
		return other.isNamed(queue, request.Name) && (anyTenant || other.tenant == request.Tenant)
	})
	if len(s.stored)-len(others) > 1 {
		return rejectedf("several tenants of queue %s have a schedule %.64q: "+
			"name the tenant, or an empty one for the schedule without", queue, request.Name)
	}
	s.stored = others
	return nil
}

func scheduledTenant(tenantToken int, request *apiRequest) string {
	if tenantToken > 0 {
		return strings.Split(request.Subject, ".")[tenantToken-1]
	}
	return request.Headers[hdrTenant]
}

// scheduledJob returns the job that each firing of a schedule enqueues.
func scheduledJob(queue string, tenantToken int, request *apiRequest) (Request, error) {
	tokens := strings.Split(request.Subject, ".")
	if tenantToken > 0 {
		tokens = slices.Delete(tokens, tenantToken-1, tenantToken)
	}
	job := Request{
		Queue: queue, Task: strings.Join(tokens[1:], "."), Args: request.Data,
		subject: request.Subject, tenantInSubject: tenantToken > 0,
	}
	for name, value := range request.Headers {
		if slices.Contains([]string{hdrID, hdrDelay, hdrDeliverAt, hdrBatch, hdrAfter}, name) {
			return job, rejectedf("%s cannot be combined with a schedule: remove that option", name)
		}
		job.SetHeader(name, value)
	}
	if !request.Overlap && job.Header(hdrUnique) == "" {
		job.SetHeader(hdrUnique, cutText("schedule-"+request.Name, maxName))
	}
	err := cmp.Or(checkJobHeaders(job.headers), checkJobSize(&job))
	return job, err
}

// firstUntil returns the schedule that fires next, or nil if none does until end.
func (s *memorySchedules) firstUntil(end time.Time) (first *memorySchedule) {
	for _, schedule := range s.stored {
		if !schedule.next.After(end) && (first == nil || schedule.next.Before(first.next)) {
			first = schedule
		}
	}
	return first
}

// A firingStore stores the job of a firing. It returns that job or the one that it duplicates, or nil after a rejection.
type firingStore func(*Request) *memoryJob

// fire stores the job of a schedule, and moves it to its next firing. The firing is late if it finds a job that has failed.
func (s *memorySchedules) fire(schedule *memorySchedule, now time.Time, store firingStore) {
	at := schedule.next
	schedule.next = nextFiring(schedule.pattern, now)
	s.stored = slices.DeleteFunc(s.stored, func(other *memorySchedule) bool { return other.next.IsZero() })
	job := store(schedule.jobAt(at))
	if job != nil && len(job.Errors) > 0 && len(schedule.late) < maxLateFirings {
		schedule.late, schedule.holder = append(schedule.late, at), job
	}
}

// fireLate stores the job of one late firing whose previous job has ended, and reports whether it did.
func (s *memorySchedules) fireLate(store firingStore) bool {
	for _, schedule := range s.stored {
		if len(schedule.late) == 0 || !schedule.holder.ended() {
			continue
		}
		request := schedule.jobAt(schedule.late[0])
		job := store(request)
		if job == nil {
			continue
		}
		schedule.holder = job
		if !request.duplicate {
			schedule.late = schedule.late[1:]
			return true
		}
	}
	return false
}

func (s *memorySchedule) jobAt(at time.Time) *Request {
	job := s.job
	text := at.UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano)
	job.headers = slices.Clone(job.headers).with(hdrScheduledAt, text)
	return &job
}

// storeFiring is a firingStore.
func (m *memory) storeFiring(request *Request) *memoryJob {
	m.storeJob(request)
	if request.err != nil {
		return nil
	}
	return m.findJob(request.Queue, &apiRequest{Seq: request.seq})
}
