package jsapi

import (
	"fmt"
	"strings"
	"time"
)

const (
	// DefaultKeepRemoved is the value of MetaKeepRemoved in a queue that does not set it.
	DefaultKeepRemoved = 72 * time.Hour
	// MaxRemovedJobs is the most removed jobs that a queue keeps.
	MaxRemovedJobs = 1_000_000
	// MaxNamedOmissions is the most jobs that a removal names for each Omission.
	MaxNamedOmissions = 20
)

// KeepRemoved returns MetaKeepRemoved of a validated job queue, or its default.
func (c *StreamConfig) KeepRemoved() time.Duration {
	if c.Metadata[MetaKeepRemoved] == "" {
		return DefaultKeepRemoved
	}
	return readSetting(c.Metadata, MetaKeepRemoved).duration
}

// The actions of JOB.BULK that remove jobs. Only a cancel starts failure tasks, and only a purge frees IDs.
const (
	BulkCancel = "cancel"
	BulkPurge  = "purge"
)

// RemovalOptions are the part of a JobBulkRequest that is the same for all pages of one purge or cancel, except for More.
type RemovalOptions struct {
	// Token is a random text that makes several requests one removal.
	Token string `json:"token,omitempty"`
	// More is set in all requests but the last.
	More bool `json:"more,omitempty"`
	// Total is the number of jobs in all requests.
	Total int `json:"total,omitempty"`
	// Selection is that of the search, if the search had no other conditions.
	Selection *JobSelection `json:"selection,omitempty"`
	// Permanent keeps nothing for an undo.
	Permanent bool `json:"permanent,omitempty"`
	// Everything includes schedules, failure jobs and the dead jobs that are still in the queue.
	Everything bool `json:"everything,omitempty"`
	// Task names the task whose failure jobs are included.
	Task string `json:"task,omitempty"`
	// SkipFailureTasks allows a purge in a queue that has failure tasks.
	SkipFailureTasks bool `json:"skip_failure_tasks,omitempty"`
}

// JobSelection selects the jobs that match all of its fields that are set, as in a JobListRequest.
type JobSelection struct {
	State  JobState `json:"state,omitempty"`
	Task   string   `json:"task,omitempty"`
	Filter string   `json:"filter,omitempty"`
	Tenant string   `json:"tenant,omitempty"`
	Key    string   `json:"key,omitempty"`
	Labels Labels   `json:"labels,omitempty"`
}

// JobRemoval describes one purge or bulk cancel.
type JobRemoval struct {
	Number uint64 `json:"number"`
	// Action is BulkCancel or BulkPurge.
	Action  string    `json:"action"`
	Time    time.Time `json:"time"`
	Expires time.Time `json:"expires,omitzero"`
	// Selection lacks the conditions that Hashed names, such as "tenant" or "label order". Their values are data of jobs.
	Selection *JobSelection `json:"selection,omitempty"`
	Hashed    []string      `json:"hashed,omitempty"`
	// Removed counts its jobs, with their descendants and with Schedules. Kept counts those that an undo may still resume,
	// and Resumed those that an undo has resumed.
	Removed   uint64 `json:"removed"`
	Schedules uint64 `json:"schedules,omitempty"`
	Kept      uint64 `json:"kept"`
	Resumed   uint64 `json:"resumed,omitempty"`
	// Omitted counts the jobs that an undo does not resume, and OmittedJobs has the sequences of the first ones.
	Omitted     map[Omission]uint64   `json:"omitted,omitempty"`
	OmittedJobs map[Omission][]uint64 `json:"omitted_jobs,omitempty"`
	// Permanent is why the removal keeps no jobs, or "".
	Permanent string `json:"permanent,omitempty"`
	// Undone is set from the start of an undo, and Undoing until its end. Error is why that undo has stopped early.
	Undone  bool   `json:"undone,omitempty"`
	Undoing bool   `json:"undoing,omitempty"`
	Error   string `json:"error,omitempty"`
}

// ExplainOmitted returns a cause with the jobs that it concerns, as in "it was erased (jobs 4, 9)".
func (r *JobRemoval) ExplainOmitted(why Omission) string {
	jobs := r.OmittedJobs[why]
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(jobs), "[]"), " ", ", ")
	switch count := r.Omitted[why]; {
	case count == 1:
		list = "job " + list
	case count > uint64(len(jobs)):
		list = "jobs " + list + " and others"
	default:
		list = "jobs " + list
	}
	return fmt.Sprintf("%s (%s)", why.explain(), list)
}

// Omission is why an undo does not resume a job.
type Omission string

// The omissions. Only the jobs of the last two stay in their removal.
const (
	OmittedReplaced    Omission = "replaced"
	OmittedErased      Omission = "erased"
	OmittedCancelled   Omission = "cancelled"
	OmittedFinished    Omission = "finished"
	OmittedFailureTask Omission = "failure_task"
	OmittedParent      Omission = "parent"
	OmittedExpired     Omission = "expired"
	OmittedDead        Omission = "dead"
	OmittedLaterCancel Omission = "later_cancel"
	OmittedNotAccepted Omission = "not_accepted"
)

// explain returns the cause as a clause about one job.
func (o Omission) explain() string {
	return map[Omission]string{
		OmittedReplaced:    "another job or schedule has taken its ID or its name",
		OmittedErased:      "it was erased",
		OmittedCancelled:   "it or its batch was cancelled afterwards",
		OmittedFinished:    "its worker finished it",
		OmittedFailureTask: "its failure task has started",
		OmittedParent:      "its parent has ended, or has acted on its failure",
		OmittedExpired:     "it has expired",
		OmittedDead:        "it was dead already",
		OmittedLaterCancel: "a later cancel selects it; undo that cancel, and then this removal again",
		OmittedNotAccepted: "the queue no longer accepts its subject; add the subject, and undo again",
	}[o]
}

// JobViewRemovals lists the removals of a queue from the number From on.
const JobViewRemovals JobView = "removals"

// JobUndoRequest is the body of JOB.UNDO, which starts to resume the jobs of up to MaxJobListScan removals.
type JobUndoRequest struct {
	Removals []uint64 `json:"removals"`
}

// JobUndoResponse is the reply to JOB.UNDO. The undo continues afterwards, also under another leader.
type JobUndoResponse struct {
	Response
	Removals []JobRemoval `json:"removals"`
}
