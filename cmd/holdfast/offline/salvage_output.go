package offline

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// salvageReport is the file report.json; docs/contributing/formats.md describes it.
type salvageReport struct {
	Version int              `json:"version"`
	Dir     string           `json:"dir"`
	Sources []*salvageSource `json:"sources"`
	// Problems lists all corruption found.
	Problems []string `json:"problems"`
}

// salvageSource is one replica that was read: a group's own, or a quarantined one.
type salvageSource struct {
	Source string `json:"source"`
	Group  int    `json:"group"`
	// State and Log are "ok", "empty" or a description of the corruption.
	State string `json:"state"`
	Log   string `json:"log"`
	// Applied is the last entry that the state holds, LogLast the last one of the log that was read.
	Applied uint64 `json:"applied"`
	LogLast uint64 `json:"log_last"`
	// Gaps are where entries of the log are missing.
	Gaps    []salvageGap     `json:"gaps,omitempty"`
	Streams []*salvageStream `json:"streams"`
}

// salvageGap is a corrupt range of a log: after After, which is 0 at the start,
// and before Next, which is 0 at the end.
type salvageGap struct {
	After uint64 `json:"after"`
	Next  uint64 `json:"next"`
}

// salvageStream summarizes the messages copied from one stream.
type salvageStream struct {
	ID   record.StreamID `json:"id"`
	File string          `json:"file"`
	// Messages were copied, FromLog of them out of log entries that the state does not hold.
	Messages uint64 `json:"messages"`
	FromLog  uint64 `json:"from_log"`
	// BehindGap of those follow a gap in the log.
	BehindGap uint64 `json:"behind_gap,omitempty"`
	First     uint64 `json:"first"`
	Last      uint64 `json:"last"`
	// Unreadable are ranges of sequences that may hold corrupt messages.
	Unreadable [][2]uint64 `json:"unreadable,omitempty"`
}

// salvageHead is the first line of a stream's file.
type salvageHead struct {
	Version     int             `json:"version"`
	Stream      record.StreamID `json:"stream"`
	Group       int             `json:"group"`
	Description json.RawMessage `json:"description,omitempty"`
	// Directory is the row of group 0 that names account, stream and subjects, if it could be read.
	Directory json.RawMessage `json:"directory,omitempty"`
}

// salvageLine is one message: every other line.
type salvageLine struct {
	Seq     uint64 `json:"seq"`
	Subject string `json:"subject"`
	Time    int64  `json:"time"`             // nanoseconds since 1970
	Header  []byte `json:"header,omitempty"` // raw NATS header block, base64
	Payload []byte `json:"payload"`          // base64
	// Entry is the log entry it was found in, 0 for the state. Such a message may not have been committed.
	Entry uint64 `json:"entry,omitempty"`
	// BehindGap means that earlier entries are corrupt. One of them may have deleted the message, or
	// the log may have been truncated before it.
	BehindGap bool `json:"behind_gap,omitempty"`
}

// streamFile is the output of one stream.
type streamFile struct {
	f       *os.File
	w       *bufio.Writer
	enc     *json.Encoder
	summary *salvageStream
}

func newStreamFile(path string, summary *salvageStream) (*streamFile, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	w := bufio.NewWriter(f)
	return &streamFile{f: f, w: w, enc: json.NewEncoder(w), summary: summary}, nil
}

func (f *streamFile) writeLine(line any) error { return f.enc.Encode(line) }

func (f *streamFile) writeMessage(m *record.Message, from origin) error {
	a := f.summary
	a.Messages++
	if from.entry != 0 {
		a.FromLog++
	}
	if from.gaps > 0 {
		a.BehindGap++
	}
	if a.First == 0 {
		a.First = m.Seq
	}
	a.Last = m.Seq
	return f.writeLine(salvageLine{
		Seq: m.Seq, Subject: m.Subject, Time: m.Time, Header: m.Header, Payload: m.Payload, Entry: from.entry,
		BehindGap: from.gaps > 0,
	})
}

// origin is where a message was found; zero is the state.
type origin struct {
	entry uint64 // of the log
	gaps  int    // corrupt ranges of the log before it
}

// markUnreadable records the sequence of a corrupt message.
func (f *streamFile) markUnreadable(seq uint64) {
	if n := len(f.summary.Unreadable); n > 0 && f.summary.Unreadable[n-1][1]+1 == seq {
		f.summary.Unreadable[n-1][1] = seq
		return
	}
	f.summary.Unreadable = append(f.summary.Unreadable, [2]uint64{seq, seq})
}

func (f *streamFile) close() error { return errors.Join(f.w.Flush(), f.f.Sync(), f.f.Close()) }
