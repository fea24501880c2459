package directory

import (
	"hash/crc32"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// A deletion is the trace that a delete request leaves in its account's journal, once the stream's row is gone.
type deletion struct {
	Request  uint32 `json:"request"` // see requestSum
	Group    uint32 `json:"group"`
	Deadline int64  `json:"deadline"` // of the request, in cluster time
}

// journalDeletions bounds the deletions in a journal. They are needed only while a request crosses a route.
const journalDeletions = 32

func requestSum(stream, reply string) uint32 { return crc32.ChecksumIEEE([]byte(stream + " " + reply)) }

// withDeletion returns the journal after the removal of a row, if a client is waiting for it.
func (j journal) withDeletion(row *record.StreamRow) journal {
	if r := row.Request; row.Phase == record.StreamDeleting && r != nil && r.Reply != "" {
		j.Deletions = append(j.Deletions, deletion{requestSum(row.Name, r.Reply), row.Group, r.Deadline})
		j.Deletions = j.Deletions[max(len(j.Deletions)-journalDeletions, 0):]
	}
	return j
}

// DeletedBy reports whether the request with this reply subject has just deleted a stream, and in which group. now is
// the cluster time.
func (d *Directory) DeletedBy(stream Key, reply string, now int64) (group uint32, deleted bool) {
	row, _ := d.meta.Get(accountKey(stream.Account))
	sum := requestSum(stream.Name, reply)
	for _, past := range readJournal(row).Deletions {
		if past.Request == sum && now < past.Deadline {
			return past.Group, true
		}
	}
	return 0, false
}
