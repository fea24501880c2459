package offline

import (
	"bytes"
	"fmt"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type messageID struct {
	stream record.StreamID
	seq    uint64
}

// linkedPayloads finds the payloads that the history records in the log leave out (pack.Resolve).
type linkedPayloads struct {
	state  *storage.Store // nil if it is unreadable
	report func(error)
	// wanted has the messages that a later record links to. A value is nil until the message is read from the log.
	wanted map[messageID][]byte
}

// noteLinks is called for each item in the first pass over the log.
func (l *linkedPayloads) noteLinks(_ record.StreamID, it *command.Item) error {
	// The second pass reports a malformed pack.
	_, _ = pack.Resolve(it.Seq, it.Body, func(target pack.Target) ([]byte, error) {
		l.wanted[messageID{target.Stream, target.Seq}] = nil
		return nil, nil
	})
	return nil
}

// resolveRow is called for each message row in the second pass, and returns it with all payloads that can be found.
func (l *linkedPayloads) resolveRow(stream record.StreamID, key uint64, row []byte) []byte {
	if _, ok := l.wanted[messageID{stream, key}]; ok {
		m, _ := record.ParseMessage(key, row) // takePayload reports a missing payload
		l.wanted[messageID{stream, key}] = bytes.Clone(m.Payload)
	}
	if whole, err := pack.Resolve(key, row, l.takePayload); err == nil {
		return whole
	}
	return row
}

func (l *linkedPayloads) takePayload(target pack.Target) ([]byte, error) {
	stream, seq := target.Stream, target.Seq
	payload := l.wanted[messageID{stream, seq}]
	delete(l.wanted, messageID{stream, seq})
	if payload == nil && l.state != nil {
		m, _ := l.state.Message(stream, seq) // reported below
		payload = m.Payload
	}
	if payload == nil {
		l.report(fmt.Errorf("the history record of the finished job %d of stream %d lacks the job's payload", seq, stream))
	}
	return payload, nil
}
