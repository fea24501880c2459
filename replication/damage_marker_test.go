package replication

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestMarkerOfDamage(t *testing.T) {
	t.Parallel()
	fs := vfs.NewCrashableMem()
	if d, err := readDamageMarker(fs, 1, "data/groups/1"); d != nil || err != nil {
		t.Errorf("no marker: %+v, %v", d, err)
	}
	d := newDamage(1, "data/groups/1", "a/1", record.Damaged("data/groups/1/state/x.sst", "rotten"))
	if err := d.writeMarker(fs, "data/groups/1"); err != nil {
		t.Fatal(err)
	}
	after := fs.CrashClone(crashAll)
	got, err := readDamageMarker(after, 1, "data/groups/1")
	if diff := cmp.Diff(d, got); diff != "" || err != nil {
		t.Errorf("after a power cut, %v (-want +got):\n%s", err, diff)
	}
	for content, want := range map[string]string{`{"version":2}`: "version 2", `{"vers`: ""} {
		if err := replaceFile(after, "data/groups/1/DAMAGED", []byte(content)); err != nil {
			t.Fatal(err)
		}
		got, err := readDamageMarker(after, 1, "data/groups/1")
		if want == "" {
			if err != nil || got == nil || got.File != "data/groups/1/DAMAGED" {
				t.Errorf("an unreadable marker marks all the same: %+v, %v", got, err)
			}
		} else if !errors.Is(err, record.ErrFormat) {
			t.Errorf("a marker of another build: %+v, %v", got, err)
		}
	}
}

// TestSetAsideOverCrashes: whenever the power goes, every file is in one of two places,
// and the marker goes last.
func TestSetAsideOverCrashes(t *testing.T) {
	t.Parallel()
	dir := "data/groups/1"
	files := []string{"INCARNATION", "log/1.seg", "log/SEGMENTS", "state/POINTER", damageFile}
	fs := vfs.NewCrashableMem()
	for _, sub := range []string{dir, dir + "/log", dir + "/state"} {
		if err := makeDirs(fs, sub); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range files {
		if err := replaceFile(fs, dir+"/"+name, []byte(name)); err != nil {
			t.Fatal(err)
		}
	}
	var clones []*vfs.MemFS
	watched := &crashPoints{FS: fs, at: func() { clones = append(clones, fs.CrashClone(crashAll)) }}
	d := newDamage(1, dir, "a/1", record.Damaged(dir, "x"))
	aside, err := quarantineFiles(watched, dir, d.Found)
	if err != nil {
		t.Fatal(err)
	}
	clones = append(clones, fs.CrashClone(crashAll))
	for i, clone := range clones {
		e := func(path string) bool {
			there, err := exists(clone, path)
			return err == nil && there
		}
		for _, name := range files {
			if !e(dir+"/"+name) && !e(aside+"/"+name) {
				t.Errorf("crash %d of %d: %s is lost", i, len(clones), name)
			}
		}
		gone := !e(dir + "/" + damageFile)
		for _, name := range files {
			if gone && !e(aside+"/"+name) {
				t.Errorf("crash %d: the marker is gone before %s is set aside", i, name)
			}
		}
	}
	if names, err := fs.List(dir); err != nil || len(names) != 1 {
		t.Errorf("left: %v, %v", names, err)
	}
	if len(clones) < 6 {
		t.Errorf("%d crashes", len(clones))
	}
	// A second replica may be damaged within the same second.
	if err := d.writeMarker(fs, dir); err != nil {
		t.Fatal(err)
	}
	if again, err := quarantineFiles(fs, dir, d.Found); err != nil || again != aside+"-2" {
		t.Errorf("the second is in %s, %v", again, err)
	}
}

// crashPoints calls at before each change of a name.
type crashPoints struct {
	vfs.FS
	at func()
}

func (c *crashPoints) Rename(from, to string) error {
	c.at()
	defer c.at()
	return c.FS.Rename(from, to)
}
