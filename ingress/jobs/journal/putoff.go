package journal

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A job is put off if a worker cannot read its saved state, or no free worker has its version. Delays that follow each other
// form a series, and grow with its age. A job thus soon finds the right worker during a deploy, and costs little while there
// is none.

const (
	// MaxPutOff is the usual longest delay, and so the longest time from a rollback or a fix until a job continues.
	MaxPutOff = 15 * time.Second
	// maxRequested bounds PutOff.Longest.
	maxRequested = time.Hour
	// seriesGap is the time after the end of a delay from which the next one starts a new series.
	seriesGap = int64(time.Minute)
)

// putOffFlags are the flags of a head that say why its job is put off.
const putOffFlags = flagUnreadable | flagNoVersion | flagNoHandler

// PutOff describes why a job cannot run now.
type PutOff struct {
	// Unreadable is the explanation of the worker with the ID By. It is empty if no free worker has the job's version.
	Unreadable string
	By         uint64
	// Longest lets the delays grow beyond MaxPutOff. A worker asks for that if each delivery repeats some of the job's work.
	Longest time.Duration
}

// longestDelay returns the longest delay of a job that has been put off for some time. An unreadable job costs a
// delivery each time, so its delay grows faster.
func (p PutOff) longestDelay(age time.Duration) time.Duration {
	if p.Unreadable != "" {
		return min(max(age, 250*time.Millisecond), max(p.Longest, MaxPutOff), maxRequested)
	}
	return min(max(age/8, 100*time.Millisecond), MaxPutOff)
}

// PutOff records the cause for a stored job that is not running. It returns when the job is due, and for how long it has
// been put off. random returns a number below its argument.
func (s *Store) PutOff(seq uint64, cause PutOff, now int64, random func(int64) int64) (due int64, age time.Duration) {
	h := s.readHead(seq)
	s.dropPutOff(seq, &h)
	if h.putOffSince == 0 || now-int64(h.putOffUntil) > seriesGap {
		h.putOffSince = uint64(now)
	}
	age = time.Duration(now - int64(h.putOffSince))
	delay := int64(cause.longestDelay(age))
	h.putOffUntil = uint64(now + delay - random(delay/2))
	if cause.Unreadable == "" {
		h.flags |= flagNoVersion
	} else {
		s.blobOf(rowkind.JournalPutOff, seq).Put([]byte(cause.Unreadable))
		h.flags |= flagUnreadable
		h.putOffBy = cause.By
		h.putOffBytes = uint64(len(cause.Unreadable))
	}
	s.putHead(seq, &h)
	return int64(h.putOffUntil), age
}

// MarkNoHandler records that a worker has returned a stored job, because it has no handler for it.
func (s *Store) MarkNoHandler(seq uint64) {
	h := s.readHead(seq)
	s.dropPutOff(seq, &h)
	h.flags |= flagNoHandler
	s.putHead(seq, &h)
}

// dropPutOff forgets why the job was put off, but not the series of delays.
func (s *Store) dropPutOff(seq uint64, h *head) {
	if h.putOffBytes > 0 {
		s.blobOf(rowkind.JournalPutOff, seq).Put(nil)
	}
	h.flags &^= putOffFlags
	h.putOffBy = 0
	h.putOffBytes = 0
}

// endSeries is called when the job has found code that can run it.
func (h *head) endSeries() { h.putOffSince, h.putOffUntil = 0, 0 }

// Routing returns the version of a job, and the worker that has just put it off, or 0.
func (s *Store) Routing(seq uint64) (version int, avoid uint64) {
	h := s.readHead(seq)
	return int(h.version), h.putOffBy
}

// PutOffFor returns why a job has been put off since its last delivery, and the worker's explanation. Both may be empty.
func (s *Store) PutOffFor(seq uint64) (hold jsapi.JobHold, text string) {
	switch h := s.readHead(seq); {
	case h.flags&flagUnreadable != 0:
		return jsapi.HeldByUnreadable, string(s.blobOf(rowkind.JournalPutOff, seq).Get())
	case h.flags&flagNoVersion != 0:
		return jsapi.HeldByVersion, ""
	case h.flags&flagNoHandler != 0:
		return jsapi.HeldByNoHandler, ""
	}
	return "", ""
}
