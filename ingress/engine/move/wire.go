package move

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// stepKind is what the source asks of the target.
type stepKind uint8

const (
	stepBegin    stepKind = iota // commit the incoming marker
	stepRows                     // commit rows
	stepComplete                 // commit the last rows and the complete marker
	stepServe                    // reply once the streams are served
	stepHandover                 // take parked requests
	stepRestore                  // from any node; see CallRestore
)

// step is a call from the source to the target's leader, in gob. The reply is the target's cluster time.
type step struct {
	Kind    stepKind
	Streams Streams // only Move, unless the kind is stepBegin or stepServe
	// Number counts the steps that carry rows, from 1.
	Number uint64
	Rows   []byte
	// Now is the source's cluster time.
	Now int64
	// Offset is that of the source's timeline.
	Offset   int64
	Handover Handover
	Restore  RestoreStep
}

const (
	// stepTimeout bounds a call.
	stepTimeout = 10 * time.Second
	// maxSkew is how far the clocks of the two groups may differ.
	maxSkew = time.Second
)

// call sends a step to the leader of a group. A step is never repeated, so after an error the move must be aborted.
func (m *Mover) call(ctx context.Context, to uint32, s *step) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	s.Now, s.Offset = m.cfg.Leader.Term.Now(), m.offset()
	reply, err := m.cfg.CallMover(ctx, to, encode(s))
	if err != nil {
		return err
	}
	var theirs int64
	if err := decode(reply, &theirs); err != nil {
		return err
	}
	skew := time.Duration(max(s.Now-theirs, theirs-m.cfg.Leader.Term.Now()))
	if skew > maxSkew && s.Kind <= stepComplete {
		return fmt.Errorf(`the clocks of groups %d and %d differ by %v; correct the wall clocks and run `+
			`"holdfast cluster accept-clock --backwards"`, m.cfg.Group, to, skew.Round(time.Millisecond))
	}
	return nil
}

// offset returns how far the group's clock is known to be ahead of wall time.
func (m *Mover) offset() int64 {
	return m.cfg.Leader.Term.Timeline().Ahead()
}

// checkOffset rejects the streams of a group with another offset, whose set times would change their meaning.
func (m *Mover) checkOffset(s *step) error {
	if own := m.offset(); s.Offset != own && s.Kind <= stepComplete {
		return fmt.Errorf("the clock of group %d is ahead of the wall clocks by %v, and that of the source by %v; "+
			"choose a group with the same offset", m.cfg.Group, time.Duration(own), time.Duration(s.Offset))
	}
	return nil
}

func encode(v any) []byte {
	var b bytes.Buffer
	_ = gob.NewEncoder(&b).Encode(v) // cannot fail for these types
	return b.Bytes()
}

func decode(b []byte, into any) error {
	if err := gob.NewDecoder(bytes.NewReader(b)).Decode(into); err != nil {
		return fmt.Errorf("%w: step of a stream move: %w", record.ErrFormat, err)
	}
	return nil
}
