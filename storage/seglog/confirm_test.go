package seglog

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestUnsealedLogStaysUnconfirmedAcrossRestarts(t *testing.T) {
	t.Parallel()
	fs := vfs.NewCrashableMem()
	open := func(when string, want bool) *Log {
		t.Helper()
		cfg := testConfig(fs)
		cfg.AwaitConfirm = true
		l := mustOpen(t, cfg)
		if got := l.Unconfirmed(); got != want {
			t.Fatalf("%s: unconfirmed is %t, want %t", when, got, want)
		}
		return l
	}
	must(t, open("new", false).Close())
	must(t, open("never written", false).Append(run(1, 3, 1)))
	fs = fs.CrashClone(vfs.CrashCloneCfg{})

	l := open("after a crash", true)
	must(t, l.SetTerm(2))
	must(t, l.Seal())
	must(t, l.Close())

	l = open("after a clean restart", true)
	l.Confirm()
	must(t, l.Close())
	open("after Confirm", false)
}
