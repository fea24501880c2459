package logstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/replication/marks"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

const (
	payloadVersion    = 2
	payloadHeaderSize = 1 + 2
	// saveInterval is the minimum time between two saves of changed marks by Raise and Merge.
	saveInterval = 50 * time.Millisecond
)

// SealPayload is the data that a replica stores in the seals of its log: its clock and the marks. The log writes a
// changed payload with its next seal or batch. It is safe for concurrent use.
type SealPayload struct {
	log *seglog.Log

	mu           sync.Mutex // guards clock and marks
	clock, marks []byte
}

// ReadSealPayload decodes the latest payload of log.
func ReadSealPayload(log *seglog.Log) (*SealPayload, error) {
	clock, vector, err := decodePayload(log.SealPayload())
	return &SealPayload{log: log, clock: clock, marks: vector}, err
}

func decodePayload(b []byte) (clock, vector []byte, err error) {
	if len(b) == 0 || b[0] != payloadVersion {
		return b, nil, nil // package clock checks its own version
	}
	if len(b) < payloadHeaderSize || len(b) < payloadHeaderSize+int(binary.BigEndian.Uint16(b[1:])) {
		return nil, nil, fmt.Errorf("%w: %d bytes kept with a seal", record.ErrFormat, len(b))
	}
	n := payloadHeaderSize + int(binary.BigEndian.Uint16(b[1:]))
	return b[payloadHeaderSize:n], b[n:], nil
}

func encodePayload(clock, vector []byte) []byte {
	b := binary.BigEndian.AppendUint16([]byte{payloadVersion}, uint16(len(clock)))
	return append(append(b, clock...), vector...)
}

// Clock returns the encoded clock.
func (p *SealPayload) Clock() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clock
}

// SetClock replaces the encoded clock.
func (p *SealPayload) SetClock(clock []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clock = clock
	return p.log.SetSealPayload(encodePayload(p.clock, p.marks))
}

func (p *SealPayload) setMarks(vector []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.marks = vector
	return p.log.SetSealPayload(encodePayload(p.clock, p.marks))
}

// Marks holds the acknowledged high-water marks that a replica knows, and saves them to its SealPayload. It is safe for
// concurrent use.
type Marks struct {
	self    string
	payload *SealPayload

	mu         sync.Mutex // guards the fields below
	vector     marks.Vector
	encoded    []byte // cached encoding of vector, or nil; replaced but never modified
	lastMerged []byte
	voters     []string
	unsaved    bool
	savedAt    time.Time
}

// LoadMarks returns the marks in payload, for the replica with the server ID self. Call it once per payload.
func LoadMarks(self string, payload *SealPayload) (*Marks, error) {
	m := &Marks{self: self, payload: payload, vector: marks.Vector{}}
	_, _, err := m.vector.Merge(payload.marks)
	return m, err
}

// Of returns the mark of a replica.
func (m *Marks) Of(server string) marks.Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.vector[server]
}

// SetVoters drops all marks but those of the voters and of this replica.
func (m *Marks) SetVoters(voters []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.voters = slices.Clone(voters)
	if len(voters) == 0 {
		return
	}
	before := len(m.vector)
	m.vector.Keep(append(slices.Clone(voters), m.self))
	if len(m.vector) != before {
		m.encoded, m.unsaved = nil, true
	}
}

// Raise raises the mark of a voter. It ignores other servers.
func (m *Marks) Raise(server string, to marks.Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(m.voters, server) && m.vector.Raise(server, to) {
		m.encoded, m.unsaved = nil, true
		m.saveIfDueLocked()
	}
}

// Merge adds the encoded marks of another replica.
func (m *Marks) Merge(encoded []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(encoded) == 0 || bytes.Equal(encoded, m.lastMerged) {
		return nil
	}
	same, changed, err := m.vector.Merge(encoded)
	if err != nil {
		return err
	}
	m.lastMerged = encoded
	if changed {
		m.encoded, m.unsaved = nil, true
	}
	if same {
		m.encoded = encoded
	}
	m.saveIfDueLocked()
	return nil
}

// Encoded returns the encoding of all marks. The caller must not modify it.
func (m *Marks) Encoded() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.encodeLocked()
}

// Save puts unsaved changes into the payload, and reports whether there were any.
func (m *Marks) Save() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.unsaved {
		return false
	}
	m.saveLocked()
	return true
}

func (m *Marks) encodeLocked() []byte {
	if m.encoded == nil {
		m.encoded = marks.Append(nil, m.vector)
	}
	return m.encoded
}

func (m *Marks) saveIfDueLocked() {
	if m.unsaved && time.Since(m.savedAt) >= saveInterval {
		m.saveLocked()
	}
}

func (m *Marks) saveLocked() {
	// Marks that do not fit into a seal are still in memory, here and on the other replicas.
	if m.payload.setMarks(m.encodeLocked()) == nil {
		m.unsaved, m.savedAt = false, time.Now()
	}
}
