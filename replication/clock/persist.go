package clock

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// ErrFormat is returned for bytes that Persist did not write.
var ErrFormat = errors.New("clock: malformed persisted clock")

const (
	persistVersion = 1
	persistFixed   = 1 + 1 + 8 + 8 + 8 + 1 // the size without the boot ID; doc.go lists the fields
)

// Persist returns the encoding of the clock, for Restore.
func (c *Clock) Persist() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	b := make([]byte, 0, persistFixed+len(c.cfg.BootID))
	b = append(b, persistVersion, byte(len(c.cfg.BootID)))
	b = append(b, c.cfg.BootID...)
	b = binary.BigEndian.AppendUint64(b, uint64(now))
	b = binary.BigEndian.AppendUint64(b, uint64(c.timeAt(now)))
	b = binary.BigEndian.AppendUint64(b, uint64(c.remainingAgeWait(now)))
	if c.running {
		return append(b, 1)
	}
	return append(b, 0)
}

// Restore continues a clock from the result of Persist, if that clock was running in this boot of the machine.
// Otherwise the clock stays stopped, and the persisted time becomes its lower bound. Empty input changes nothing, and
// neither does malformed input, for which the error wraps ErrFormat.
func (c *Clock) Restore(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	p, err := parsePersisted(b)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	c.stored = max(c.stored, p.time)
	sameBoot := c.cfg.BootID != "" && p.bootID == c.cfg.BootID && now >= p.boottime
	if !p.running || !sameBoot {
		return nil
	}
	c.running = true
	c.setTime(p.time, p.boottime)
	c.expiryResumesAt = p.boottime + p.ageWait
	return nil
}

type persisted struct {
	bootID   string
	boottime time.Duration
	time     int64
	ageWait  time.Duration
	running  bool
}

func parsePersisted(b []byte) (persisted, error) {
	if len(b) < persistFixed || b[0] != persistVersion {
		return persisted{}, fmt.Errorf(
			"%w: %d bytes, first %#x, want version %d",
			ErrFormat,
			len(b),
			b[:min(len(b), 1)],
			persistVersion,
		)
	}
	n := int(b[1])
	if len(b) != persistFixed+n {
		return persisted{}, fmt.Errorf("%w: %d bytes, want %d", ErrFormat, len(b), persistFixed+n)
	}
	w := b[2+n:]
	p := persisted{
		bootID:   string(b[2 : 2+n]),
		boottime: time.Duration(binary.BigEndian.Uint64(w)),
		time:     int64(binary.BigEndian.Uint64(w[8:])),
		ageWait:  time.Duration(binary.BigEndian.Uint64(w[16:])),
		running:  w[24] == 1,
	}
	if p.boottime < 0 || p.time < 0 || p.ageWait < 0 || w[24] > 1 {
		return persisted{}, fmt.Errorf("%w: a field is out of range", ErrFormat)
	}
	return p, nil
}
