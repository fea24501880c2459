package engine

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// Clients upload an object as thousands of large publishes that do not wait for their PubAcks, and give up at the first
// rejection. That is more than a group's budget holds. Well before the budget is used up, the leader therefore has the
// hubs stop reading from such a client until most of the backlog is committed.
const (
	// uploadMessage is the smallest publish that counts. Client libraries keep at most a few thousand in flight, so
	// smaller ones fit the budget.
	uploadMessage = 8 << 10
	// uploadBytes is how much a client may add to a backlog before it is paused.
	uploadBytes = 1 << 20
	// A publish of largeUpload bytes is not rejected while the allowance for publishes in transit has space, because a
	// small budget holds only a few of them, and each node may send some at once.
	largeUpload = 256 << 10
	// Clients are paused while more than 1/pauseShare of the budget is used, until at most 1/resumeShare is.
	pauseShare, resumeShare = 6, 10
	// maxUploadPause ends a pause if the backlog stays high for another reason, or if the leader fails.
	maxUploadPause = 2 * time.Second
)

// uploader is a client, known by its reply subject up to the last token.
type uploader struct{ account, inbox string }

// uploads counts the bytes of each client since the backlog became high.
type uploads struct {
	group *leader.Group
	pause func(client uploader, d time.Duration) // 0 resumes; nil if clients cannot be paused

	bytes map[uploader]int
	since time.Time
}

func newUploads(e *Engine) uploads {
	u := uploads{group: e.Group}
	u.pause = func(client uploader, d time.Duration) {
		issued := time.Now()
		e.tasks.Go(func() { e.mgr.cfg.PauseClient(e.ctx, client.account, client.inbox, issued, d) })
	}
	return u
}

// admitPublish reports whether there is room for a publish.
func (u *uploads) admitPublish(account, reply string, op *plan.OpBase) bool {
	if op.Size < uploadMessage || u.pause == nil || strings.Count(reply, ".") < 2 {
		return u.group.Planner.AdmitOp(op, reply) // all clients share the rest of so short a subject
	}
	client := uploader{account, reply[:strings.LastIndexByte(reply, '.')]}
	if u.bytes[client] >= uploadBytes && u.group.Planner.AdmitInTransit(op) {
		return true
	}
	if !u.group.Planner.AdmitOp(op, reply) && (op.Size < largeUpload || !u.group.Planner.AdmitInTransit(op)) {
		return false
	}
	if u.group.Planner.Held() > u.group.Planner.Config().Budget/pauseShare {
		u.countUpload(client, op.Size)
	}
	return true
}

// countUpload pauses a client that has added uploadBytes to a high backlog.
func (u *uploads) countUpload(client uploader, size int) {
	if u.bytes == nil {
		u.bytes, u.since = make(map[uploader]int), time.Now()
	}
	before := u.bytes[client]
	u.bytes[client] += size
	if before < uploadBytes && before+size >= uploadBytes {
		u.pause(client, maxUploadPause)
	}
}

// resumeUploads is called after every turn. Commits cause turns, so it needs no timer.
func (u *uploads) resumeUploads(now time.Time) {
	p := u.group.Planner
	if u.bytes == nil || (p.Held() > p.Config().Budget/resumeShare && now.Sub(u.since) < maxUploadPause) {
		return
	}
	for client, size := range u.bytes {
		if size >= uploadBytes {
			u.pause(client, 0)
		}
	}
	u.bytes = nil
}
