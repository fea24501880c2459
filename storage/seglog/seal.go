package seglog

import (
	"fmt"
	"slices"
	"time"
)

// SetSealPayload sets the opaque bytes that the next seals carry. If the log is too busy to be sealed, a changed payload
// is added to a batch instead. Each segment's head repeats it. The call itself writes nothing, and does not guarantee
// when the payload becomes durable.
func (l *Log) SetSealPayload(payload []byte) error {
	if len(payload) > MaxSealPayload {
		return fmt.Errorf("%w: seal payload has %d bytes, the limit is %d",
			ErrTooLarge, len(payload), MaxSealPayload)
	}
	l.view.mu.Lock()
	defer l.view.mu.Unlock()
	l.view.state.payload = slices.Clone(payload)
	l.view.payloadVersion++
	return nil
}

// SealPayload returns the payload last set, or else the newest one that Open found. nil if there is none.
func (l *Log) SealPayload() []byte {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return slices.Clone(l.view.state.payload)
}

// Seal writes a seal after the last batch, without a sync. Once the seal has reached the disk, corruption of the last
// batch can be distinguished from a torn write. A torn seal only leaves the batch unsealed. The next batch overwrites the
// seal. Sealing again writes only if the payload has changed.
func (l *Log) Seal() error {
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	return l.sealLocked()
}

// Unconfirmed reports whether the log awaits Confirm: Open found it unsealed, so batches that were acknowledged
// may be missing from its end. It is always false without Config.AwaitConfirm.
func (l *Log) Unconfirmed() bool { return l.unconfirmed.Load() }

// Confirm declares that nothing is missing from the end of the log, and resumes sealing. It does not block.
func (l *Log) Confirm() {
	l.unconfirmed.Store(false)
	select {
	case l.wakeSealer <- struct{}{}:
	default:
	}
}

func (l *Log) sealLocked() error {
	if err := l.beginWrite(); err != nil {
		return err
	}
	defer l.endWrite()
	return l.writeSeal()
}

func (l *Log) writeSeal() error {
	seg := l.view.state.activeSegment()
	l.view.mu.RLock()
	payload, version := l.view.state.payload, l.view.payloadVersion
	l.view.mu.RUnlock()
	alreadySealed := l.writer.sealed && l.writer.sealVersion == version
	if l.unconfirmed.Load() || seg.end == segmentHeaderSize || alreadySealed {
		return nil
	}
	b := &l.writer.batch
	b.reset(recordHeaderSize + int64(len(payload)) + checksumSize)
	b.addPayload(payload)
	if seg.end+b.paddedSize() > seg.size {
		return nil // no space; the next rotation records the batch's end in the list
	}
	buf, _ := b.finish(batchSeal, seg.useID, seg.end, seg.chain)
	if _, err := seg.file.WriteAt(buf, seg.end); err != nil {
		l.writer.sealed = false
		if isNoSpace(err) {
			return noSpaceError("seal "+seg.name, err)
		}
		return l.fail(fmt.Errorf("seal %s: %w", seg.name, err))
	}
	l.writer.sealed, l.writer.sealVersion = true, version
	l.counters.seals.Add(1)
	return nil
}

// sealDurably writes a seal and syncs it, so that after Close no corruption can be mistaken for a torn write.
func (l *Log) sealDurably() error {
	if err := l.writeSeal(); err != nil {
		return err
	}
	return l.syncSegment(l.view.state.activeSegment())
}

// runSealer seals the log when nothing was written for SealAfter. It returns when stop is closed.
func (l *Log) runSealer() {
	timer := time.NewTimer(l.cfg.SealAfter)
	defer timer.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-l.wakeSealer:
		}
		for wait := l.cfg.SealAfter; wait > 0; wait = l.sealIfIdle() {
			timer.Reset(wait)
			select {
			case <-l.stop:
				return
			case <-timer.C:
			}
		}
	}
}

// sealIfIdle seals the log and returns 0 if it has been idle for SealAfter. Otherwise it returns the remaining time.
func (l *Log) sealIfIdle() time.Duration {
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	idle := l.sinceOpen() - time.Duration(l.lastWrite.Load())
	if idle < l.cfg.SealAfter {
		return l.cfg.SealAfter - idle
	}
	// A failure is stored, logged and returned to the next writer; a full disk only leaves the log unsealed.
	_ = l.sealLocked()
	return 0
}
