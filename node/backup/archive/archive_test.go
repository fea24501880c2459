package archive

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

type row struct{ Key, Value string }

func write(t *testing.T, groups ...[]row) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := NewWriter(&out, &Manifest{Cluster: "c", Groups: make([]Position, len(groups))})
	if err != nil {
		t.Fatal(err)
	}
	for _, rows := range groups {
		for _, r := range rows {
			err = errors.Join(err, w.Row([]byte(r.Key), []byte(r.Value)))
		}
		err = errors.Join(err, w.EndGroup())
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func read(file []byte) (groups [][]row, err error) {
	r, err := NewReader(bytes.NewReader(file))
	for err == nil && len(groups) < len(r.Manifest.Groups) {
		var rows []row
		err = r.ReadGroup(func(key, value []byte) error {
			rows = append(rows, row{string(key), string(value)})
			return nil
		})
		groups = append(groups, rows)
	}
	return groups, err
}

func TestRowsOfAnySizeComeBack(t *testing.T) {
	t.Parallel()
	for size := maxBlock - 24; size <= maxBlock; size++ { // the end of the data passes the end of a block
		want := [][]row{{{"a", ""}}, nil, {{"b", strings.Repeat("x", maxBlock+size)}, {"c", "\x00"}}}
		if got, err := read(write(t, want...)); err != nil || !cmp.Equal(want, got) {
			t.Fatalf("size %d: the rows differ, or: %v", size, err)
		}
	}
}

func TestEveryTruncationAndFlippedBitIsRejected(t *testing.T) {
	t.Parallel()
	file := write(t, []row{{"a", "1"}}, []row{{"b", "2"}})
	for n := range file {
		if _, err := read(file[:n]); !errors.Is(err, ErrTruncated) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
		flipped := slices.Clone(file)
		flipped[n] ^= 1 << (n % 8)
		_, err := read(flipped)
		reasons := []error{ErrCorrupt, ErrTruncated, ErrNewer, ErrNotArchive}
		if !slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) }) {
			t.Errorf("a flipped bit in byte %d: %v", n, err)
		}
	}
	if _, err := read(append(file, 0)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("an extra byte: %v", err)
	}
}

func TestSwappedBlocksAreRejected(t *testing.T) {
	t.Parallel()
	file := write(t, nil, []row{{"a", strings.Repeat("abc", maxBlock+10)}})
	const size = maxBlock + 2*wordSize
	second := bytes.Index(file, []byte{0, 4, 0, 0}) + size // after the first full block
	third := second + size
	swapped := slices.Concat(file[:second], file[third:third+size], file[second:third], file[third+size:])
	if _, err := read(swapped); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

func TestAbortReachesTheReader(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	w, err := NewWriter(&out, &Manifest{Groups: make([]Position, 2)})
	if err != nil {
		t.Fatal(err)
	}
	w.Abort(errors.New("the disk is full"))
	if _, err := read(out.Bytes()); !errors.Is(err, ErrAborted) || !strings.Contains(err.Error(), "the disk is full") {
		t.Errorf("got %v", err)
	}
}
