package chain

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

const (
	magic   = "HFAR"
	version = 1
	// maxDecoded bounds the contents of an object. They are a few megabytes, unless entries or rows are larger.
	maxDecoded = 2 << 30
)

var (
	// ErrCorrupt reports an object that does not have the contents that were written.
	ErrCorrupt = errors.New("is corrupt")
	// ErrNewer reports an archive that this release cannot read.
	ErrNewer = errors.New("the archive was written by a newer release")
)

// An Archive reads and writes the objects in one place. It is safe for concurrent use.
type Archive struct {
	store   objectstore.Store
	encoder *zstd.Encoder
	decoder *zstd.Decoder
	sound   soundStamps
}

// New returns the Archive in a store.
func New(store objectstore.Store) *Archive {
	// Both fail only for invalid options. One encoder is for segments, and the other for a base.
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(2), zstd.WithEncoderLevel(zstd.SpeedFastest))
	decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDecoded))
	return &Archive{store: store, encoder: encoder, decoder: decoder}
}

func objectHeader() []byte { return binary.BigEndian.AppendUint32([]byte(magic), version) }

func (a *Archive) encodeObject(contents []byte) []byte {
	return a.encoder.EncodeAll(contents, objectHeader())
}

func (a *Archive) decodeObject(key string, object []byte) ([]byte, error) {
	frame, ok := bytes.CutPrefix(object, objectHeader())
	if !ok || len(frame) == 0 {
		return nil, corrupt(key, errors.New("it lacks the header of its version"))
	}
	contents, err := a.decoder.DecodeAll(frame, nil)
	if err != nil {
		return nil, corrupt(key, err)
	}
	return contents, nil
}

// A corruptError wraps ErrCorrupt.
type corruptError struct {
	error
	key string
}

func (e corruptError) Unwrap() error { return e.error }

func corrupt(key string, cause error) error {
	return corruptError{fmt.Errorf("the object %s %w: %w", key, ErrCorrupt, cause), key}
}

// IsLoss reports whether an error is about a missing or corrupt object.
func IsLoss(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, objectstore.ErrMissing)
}
