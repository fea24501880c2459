package cluster

import "time"

// An archiver says how far its archive reaches whenever it asks a node for a cut. Only that node remembers it, because a
// write for each report would keep an idle cluster, and so its archive, changing.

// An ArchiveReport is the latest report of an archiver.
type ArchiveReport struct {
	// SilentSeconds is the age of the report.
	SilentSeconds float64 `json:"silent_seconds"`
	// AgeSeconds is the age of the newest restorable moment, or nil if there is none.
	AgeSeconds *float64 `json:"age_seconds"`
}

// An archiveNote is a report as it has arrived. Its age is negative if no moment is restorable.
type archiveNote struct {
	received   time.Time
	ageSeconds float64
}

// NoteArchiveAge records the age of the newest restorable moment, which is negative if there is none.
func (v *View) NoteArchiveAge(seconds float64) { v.archive.Store(&archiveNote{time.Now(), seconds}) }

// archiveReport returns nil unless an archiver has reported to this process.
func (v *View) archiveReport() *ArchiveReport {
	note := v.archive.Load()
	if note == nil {
		return nil
	}
	report := &ArchiveReport{SilentSeconds: time.Since(note.received).Seconds()}
	if note.ageSeconds >= 0 {
		report.AgeSeconds = new(note.ageSeconds + report.SilentSeconds)
	}
	return report
}

// newerReport returns the more recent of two reports, either of which may be nil.
func newerReport(a, b *ArchiveReport) *ArchiveReport {
	if a == nil || (b != nil && b.SilentSeconds < a.SilentSeconds) {
		return b
	}
	return a
}
