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
	l.view.st.payload = slices.Clone(payload)
	l.view.version++
	return nil
}

// SealPayload returns the payload last set, or else the newest one that Open found. nil if there is none.
func (l *Log) SealPayload() []byte {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return slices.Clone(l.view.st.payload)
}

// Seal writes a seal after the last batch, without a sync. Once the seal has reached the disk, corruption of the last
// batch can be distinguished from a torn write. A torn seal only leaves the batch unsealed. The next batch overwrites the
// seal. Sealing again writes only if the payload has changed.
func (l *Log) Seal() error {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	return l.seal()
}

// Unconfirmed reports whether the log awaits Confirm: Open found it unsealed, so batches that were acknowledged
// may be missing from its end. It is always false without Config.AwaitConfirm.
func (l *Log) Unconfirmed() bool { return l.unconfirmed.Load() }

// Confirm declares that nothing is missing from the end of the log, and resumes sealing. It does not block.
func (l *Log) Confirm() {
	l.unconfirmed.Store(false)
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *Log) seal() error {
	if err := l.begin(); err != nil {
		return err
	}
	defer l.end()
	return l.writeSeal()
}

func (l *Log) writeSeal() error {
	seg := l.view.st.active()
	l.view.mu.RLock()
	payload, version := l.view.st.payload, l.view.version
	l.view.mu.RUnlock()
	if l.unconfirmed.Load() || seg.end == segmentHeaderSize || l.w.sealed && l.w.inSeal == version {
		return nil
	}
	b := &l.w.enc
	b.reset(recordPrefix + int64(len(payload)) + recordTrailer)
	b.payload(payload)
	if seg.end+b.size() > seg.size {
		return nil // no space; the next rotation records the batch's end in the list
	}
	buf, _ := b.finish(batchSeal, seg.use, seg.end, seg.chain)
	if _, err := seg.file.WriteAt(buf, seg.end); err != nil {
		l.w.sealed = false
		if isNoSpace(err) {
			return noSpace("seal "+seg.name, err)
		}
		return l.fail(fmt.Errorf("seal %s: %w", seg.name, err))
	}
	l.w.sealed, l.w.inSeal = true, version
	l.counters.seals.Add(1)
	return nil
}

// sealDurably writes a seal and syncs it, so that after Close no corruption can be mistaken for a torn write.
func (l *Log) sealDurably() error {
	if err := l.writeSeal(); err != nil {
		return err
	}
	return l.sync(l.view.st.active())
}

// runSealer seals the log when nothing was written for SealAfter. It returns when stop is closed.
func (l *Log) sealer() {
	timer := time.NewTimer(l.cfg.SealAfter)
	defer timer.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-l.wake:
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
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	idle := l.elapsed() - time.Duration(l.written.Load())
	if idle < l.cfg.SealAfter {
		return l.cfg.SealAfter - idle
	}
	// A failure is stored, logged and returned to the next writer; a full disk only leaves the log unsealed.
	_ = l.seal()
	return 0
}
