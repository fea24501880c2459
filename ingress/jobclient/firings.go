package jobclient

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/outcome"
)

// This file finds the jobs that the schedules of a backup have enqueued since.

// A Firing is an ended job of a schedule.
type Firing struct {
	outcome.Job
	ScheduledAt time.Time `json:"scheduled_at"`
	// Earliest is the lowest ScheduledAt of the jobs with the same FiringKey.
	Earliest time.Time `json:"earliest"`
}

// Firings has the latest firing for each FiringKey in a part of a history.
type Firings struct {
	Latest map[string]Firing `json:"latest"`
	// FirstSeq is the first sequence of the whole history.
	FirstSeq uint64 `json:"first_seq"`
	// Next is the SavedJobs.To of the next page, or 0 after the last page.
	Next uint64 `json:"next,omitempty"`
}

// Add keeps a firing unless its key has a later one.
func (f *Firings) Add(key string, firing Firing) {
	if f.Latest == nil {
		f.Latest = make(map[string]Firing)
	}
	if known, found := f.Latest[key]; found {
		earliest := slices.MinFunc([]time.Time{known.Earliest, firing.Earliest}, time.Time.Compare)
		if !firing.ScheduledAt.After(known.ScheduledAt) {
			firing = known
		}
		firing.Earliest = earliest
	}
	f.Latest[key] = firing
}

// FiringKey is equal for a schedule and for the records of its jobs, which do not name their schedule.
func FiringKey(subject, tenant string, payload []byte) string {
	payload = payload[:min(len(payload), jsapi.MaxJobData)]
	return fmt.Sprintf("%s %x %s", subject, sha256.Sum256(payload), tenant)
}

// FindFirings reads a queue's history backwards from the sequence saved.To. A page covers one searchRange, and the last
// page reaches the time saved.Since.
func (c Client) FindFirings(ctx context.Context, saved *SavedJobs) (page Firings, _ error) {
	history, err := callStream[jsapi.StreamInfoResponse](ctx, c, jsapi.VerbStreamInfo, saved.Queue, nil)
	if err == nil && history.Config.History() != "" {
		history, err = callStream[jsapi.StreamInfoResponse](ctx, c, jsapi.VerbStreamInfo, history.Config.History(), nil)
	}
	if jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		return page, nil
	}
	if err != nil || history.Config.HistoryFor() != saved.Queue {
		return page, err
	}
	page.FirstSeq = history.State.FirstSeq
	var readErr error
	scan := Scan{Stream: history.StreamInfo, To: saved.To, NewestFirst: true, firings: true}
	scan.Passed = func(oldest *jsapi.StoredMsg) bool {
		if !oldest.Time.Before(saved.Since) {
			page.Next = oldest.Sequence - 1
		}
		return false
	}
	err = c.RecordPreviews().ScanStream(ctx, scan, func(m *jsapi.StoredMsg) bool {
		if !m.Time.Before(saved.Since) {
			readErr = c.addFiring(ctx, &page, history.Config.Name, m)
		}
		return readErr == nil
	})
	return page, cmp.Or(err, readErr)
}

func (c Client) addFiring(ctx context.Context, page *Firings, history string, preview *jsapi.StoredMsg) error {
	job, whole := DecodeRecord(preview)
	if job == nil || job.ScheduledAt.IsZero() {
		return nil
	}
	if !whole { // a large result precedes the payload
		m, err := c.GetMessage(ctx, history, preview.Sequence)
		if m == nil {
			return err
		}
		job, _ = DecodeRecord(m)
	}
	firing := Firing{Job: outcome.Job{Seq: job.Seq, Published: job.Published.UnixNano()}}
	firing.ScheduledAt, firing.Earliest = job.ScheduledAt, job.ScheduledAt
	page.Add(FiringKey(job.Subject, job.Tenant, job.Data), firing)
	return nil
}
