package steps

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// The first signals of a job share one blob, its list. Each further signal has its own blob, which its name finds.
// The cost of storing or reading a signal therefore does not grow with the job's other signals.

// MaxSignals is the most signals of a job, and MaxSignalBytes bounds their values together.
const (
	MaxSignals     = 5000
	MaxSignalBytes = jsapi.MaxJobValue + 256<<10
)

const (
	// levelOwnSignals is the feature level from which a signal may have its own blob. Below it, the list takes all signals.
	levelOwnSignals = 17
	// maxListBytes bounds a list from that level on.
	maxListBytes = 1 << 10
	// maxSingleDeletes is the most signals of a job that are deleted one by one. A range deletion slows later reads.
	maxSingleDeletes = 128
	scanRows         = 128
)

// These follow the byte 255 in a key, where no part of a list has them.
const (
	markOwnTotal = 254
	markOwn      = 255
)

// Signal is a stored signal.
type Signal struct {
	Name  string
	Value []byte
	// Time is that of its arrival, or 0 below feature level 12.
	Time int64
	// Once is the ID that the job remembers when a restart consumes the signal, or "". It needs a Time.
	Once string
}

// appendSignal encodes a signal. Its time and Once follow its name, each after a space, which a name cannot contain.
func appendSignal(b []byte, signal Signal) []byte {
	name := []byte(signal.Name)
	if signal.Time != 0 {
		name = strconv.AppendInt(append(name, ' '), signal.Time, 10)
	}
	if signal.Once != "" {
		name = append(append(name, ' '), signal.Once...)
	}
	return codec.AppendField(codec.AppendField(b, name), signal.Value)
}

func decodeSignals(value []byte) (all []Signal) {
	r := codec.Reader{Rest: value}
	for len(r.Rest) > 0 {
		name, rest, _ := strings.Cut(r.Text(), " ")
		arrival, once, _ := strings.Cut(rest, " ")
		at, _ := strconv.ParseInt(arrival, 10, 64)
		all = append(all, Signal{Name: name, Value: r.Field(), Time: at, Once: once})
	}
	return all
}

// signals is the access to the signals of one job.
type signals struct {
	rows Rows
	seq  uint64
	list []byte
	// The signals that have their own blobs, and the size of their values.
	ownCount, ownBytes uint64
}

func (s *Store) readSignals(seq uint64) *signals {
	x := &signals{rows: s.rows, seq: seq, list: s.blobOf(rowkind.StepSignals, seq).Get()}
	value, _ := s.rows.Get(x.key(markOwnTotal))
	r := codec.Reader{Rest: value}
	r.Uvarints(&x.ownCount, &x.ownBytes)
	return x
}

func (x *signals) key(mark byte) []byte {
	return append(rowKey(rowkind.StepSignals, x.seq), math.MaxUint8, mark)
}

func (x *signals) ownBlob(name string) Blob {
	digest := sha256.Sum256([]byte(name))
	return Blob{Rows: x.rows, Key: append(x.key(markOwn), digest[:16]...)}
}

// add stores a signal. The caller must call save.
func (x *signals) add(signal Signal, level int) {
	encoded := appendSignal(nil, signal)
	if len(x.list)+len(encoded) <= maxListBytes || level < levelOwnSignals {
		x.list = append(x.list, encoded...)
		return
	}
	x.ownBlob(signal.Name).Put(encoded)
	x.ownCount++
	x.ownBytes += uint64(len(signal.Value))
}

// remove deletes signals that the job has. The caller must call save.
func (x *signals) remove(removed []Signal) {
	names := make(map[string]bool, len(removed))
	for _, signal := range removed {
		names[signal.Name] = true
	}
	listed := decodeSignals(x.list)
	x.list = nil
	for _, signal := range listed {
		if !names[signal.Name] {
			x.list = appendSignal(x.list, signal)
		}
		delete(names, signal.Name)
	}
	for _, signal := range removed {
		if names[signal.Name] {
			x.ownBlob(signal.Name).Put(nil)
			x.ownCount--
			x.ownBytes -= uint64(len(signal.Value))
		}
	}
}

// save writes the list and the total of the other signals, as far as they have changed.
func (x *signals) save() {
	Blob{Rows: x.rows, Key: rowKey(rowkind.StepSignals, x.seq)}.Put(x.list)
	if x.ownCount > 0 {
		x.rows.Put(x.key(markOwnTotal), codec.AppendUvarints(nil, x.ownCount, x.ownBytes))
	} else if _, ok := x.rows.Get(x.key(markOwnTotal)); ok {
		x.rows.Delete(x.key(markOwnTotal))
	}
}

// named returns the signals that have one of the names, each once.
func (x *signals) named(names []string) (found []Signal) {
	wanted := make(map[string]bool, len(names))
	for _, name := range names {
		wanted[name] = true
	}
	for _, signal := range decodeSignals(x.list) {
		if wanted[signal.Name] {
			found = append(found, signal)
			delete(wanted, signal.Name)
		}
	}
	for _, name := range names {
		if wanted[name] && x.ownCount > 0 {
			found = append(found, decodeSignals(x.ownBlob(name).Get())...)
			delete(wanted, name)
		}
	}
	return found
}

// encodeAll returns a list of all signals, in no particular order.
func (x *signals) encodeAll() []byte {
	all := slices.Clip(x.list)
	end := rowKey(rowkind.StepSignals, x.seq+1)
	for at := x.key(markOwn); x.ownCount > 0 && bytes.Compare(at, end) < 0; {
		at = x.rows.Scan(at, end, scanRows, func(_, part []byte) { all = append(all, part...) })
	}
	return all
}

func (x *signals) removeAll() {
	if x.ownCount > maxSingleDeletes {
		x.rows.DeleteRange(rowKey(rowkind.StepSignals, x.seq), rowKey(rowkind.StepSignals, x.seq+1))
		return
	}
	x.remove(decodeSignals(x.encodeAll()))
	x.save()
}

// Value returns the value of a signal, or false if the job does not have it.
func (s *Store) Value(seq uint64, name string) ([]byte, bool) {
	if found := s.Named(seq, name); len(found) > 0 {
		return found[0].Value, true
	}
	return nil, false
}

// Named returns those of the named signals that a job has.
func (s *Store) Named(seq uint64, names ...string) []Signal {
	if len(names) == 0 {
		return nil
	}
	if h, _ := s.readHead(seq); h.signalCount == 0 {
		return nil
	}
	return s.readSignals(seq).named(names)
}

// Signals returns all signals of a job, oldest first.
func (s *Store) Signals(seq uint64) []Signal {
	if h, _ := s.readHead(seq); h.signalCount == 0 {
		return nil
	}
	all := decodeSignals(s.readSignals(seq).encodeAll())
	slices.SortStableFunc(all, func(a, b Signal) int { return cmp.Compare(a.Time, b.Time) })
	return all
}

// Discard removes the named signals of a job, so that they can be sent again, and returns them. It ignores those that the
// job does not have.
func (s *Store) Discard(seq uint64, names []string) []Signal {
	removed := s.Named(seq, names...)
	if len(removed) == 0 {
		return nil
	}
	x := s.readSignals(seq)
	x.remove(removed)
	x.save()
	h, _ := s.readHead(seq)
	h.signalCount -= len(removed)
	s.putHead(seq, &h)
	return removed
}

// Signal stores a signal that the job does not have yet. It reports whether that ends the job's wait; the caller must then
// make the job due. The error names the limit that the signal would exceed.
func (s *Store) Signal(seq uint64, sent Signal, now int64) (wakes bool, err error) {
	h, _ := s.readHead(seq)
	x := s.readSignals(seq)
	size := len(sent.Value) + int(x.ownBytes)
	for _, signal := range decodeSignals(x.list) {
		size += len(signal.Value)
	}
	switch {
	case h.signalCount >= MaxSignals:
		return false, fmt.Errorf("job %d has %d signals, which is the most that a job can have: send messages instead",
			seq, h.signalCount)
	case size > MaxSignalBytes:
		return false, fmt.Errorf("the signals of job %d would have %d bytes, and the limit is %d: "+
			"send a message, or a reference in place of the value", seq, size, MaxSignalBytes)
	}
	x.add(sent, s.level())
	x.save()
	wakes = h.awaited == sent.Name && h.until > now
	if wakes {
		h.awaited, h.until = "", now
	}
	h.signalCount++
	s.putHead(seq, &h)
	return wakes, nil
}

// importSignals gives a job without signals those of a list.
func (s *Store) importSignals(seq uint64, list []byte) {
	x, level := &signals{rows: s.rows, seq: seq}, s.level()
	for _, signal := range decodeSignals(list) {
		x.add(signal, level)
	}
	x.save()
}
