package chain

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

const (
	// partBytes is the size at which a part of a base ends, before compression.
	partBytes = 8 << 20
	// maxField has space for a page with the largest message.
	maxField = 128 << 20
	lastPart = "-end"
	// discardTimeout bounds the removal of an incomplete base. Pruning removes what is left.
	discardTimeout = 5 * time.Second
)

// A Base is the state of a group after one entry. Without a Name, it is the empty state before the first entry.
type Base struct {
	Name string `json:"name,omitempty"`
	// From is the ID of a segment. The entries after Index are in later ones.
	From  string    `json:"from"`
	Taken time.Time `json:"taken"`
	Index uint64    `json:"index"`
	Parts int       `json:"parts"`
	// Bytes is the size of all parts before compression, and Hash is the SHA-256 of their objects.
	Bytes int64  `json:"bytes"`
	Hash  string `json:"hash,omitempty"`
}

func (b *Base) partKey(cluster string, number int) string {
	key := fmt.Sprintf("%s%s-%06d", folderOf(cluster, "base"), b.Name, number)
	if number == b.Parts-1 {
		key += lastPart
	}
	return key
}

// A basePart is what the key of a part says about it.
type basePart struct {
	key, base, from string
	time            time.Time
	isLast          bool
}

// parseBasePart returns nil if name is not that of a part.
func parseBasePart(name string) *basePart {
	name, isLast := strings.CutSuffix(name, lastPart)
	fields := strings.Split(name, "-")
	at, err := time.Parse(keyTime, fields[0])
	if err != nil || len(fields) != 5 {
		return nil
	}
	return &basePart{base: strings.Join(fields[:4], "-"), from: fields[1], time: at, isLast: isLast}
}

// WriteBase stores a reply of POST /archive/base. The segment tip, with the ID tipID, was stored before that request.
func (a *Archive) WriteBase(ctx context.Context, tip *Segment, tipID string, group uint32, reply io.Reader) (*Base, error) {
	base := &Base{From: tipID, Taken: tip.Cut.Ended}
	base.Name = fmt.Sprintf("%s-%s-%d-%.8s", base.Taken.UTC().Format(keyTime), tipID, group, rand.Text())
	tried, err := a.writeParts(ctx, tip.Cut.Cluster, base, bufio.NewReader(reply))
	if err == nil {
		return base, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	for _, key := range slices.Backward(tried) {
		if a.store.Delete(ctx, key) != nil {
			break
		}
	}
	return nil, err
}

// writeParts completes base, and returns the keys that it has tried to write.
func (a *Archive) writeParts(ctx context.Context, cluster string, base *Base, r *bufio.Reader) (keys []string, _ error) {
	part, _, err := appendNextField(nil, r)
	var head shipping.BaseHead
	if err == nil {
		_, err = shipping.CutJSON(part, &head)
	}
	hash := sha256.New()
	for err == nil && base.Parts == 0 {
		var length int
		part, length, err = appendNextField(part, r)
		if err != nil || (length > 0 && len(part) < partBytes) {
			continue
		}
		if length == 0 {
			base.Parts = len(keys) + 1
		}
		object := a.encodeObject(part)
		hash.Write(object)
		keys = append(keys, base.partKey(cluster, len(keys)))
		err = a.put(ctx, keys[len(keys)-1], object)
		base.Bytes += int64(len(part))
		part = part[:0]
	}
	base.Index, base.Hash = head.Index, hex.EncodeToString(hash.Sum(nil))
	return keys, err
}

// appendNextField copies a field from r, and also returns the length of its contents.
func appendNextField(dst []byte, r *bufio.Reader) ([]byte, int, error) {
	length, err := binary.ReadUvarint(r)
	if err == nil && length > maxField {
		err = fmt.Errorf("a page has %d bytes", length)
	}
	if err == nil {
		dst = append(binary.AppendUvarint(dst, length), make([]byte, length)...)
		_, err = io.ReadFull(r, dst[len(dst)-int(length):])
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the node has stopped sending; see its log")
	}
	return dst, int(length), err
}
