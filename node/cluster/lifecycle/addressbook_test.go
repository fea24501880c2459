package lifecycle

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/storage"
)

func TestAddressBookKeepsPeersUntilTheyAreForgotten(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	core, warnings := observer.New(zap.WarnLevel)
	open := func() *addressBook { return openAddressBook(storage.DefaultFS(), dir, "n1", zap.New(core)) }
	expect := func(when string, warned int, want map[string]string) {
		t.Helper()
		got := map[string]string{}
		for id, addr := range open().addrs {
			got[id] = addr.String()
		}
		if diff := cmp.Diff(want, got); diff != "" || len(warnings.All()) != warned {
			t.Fatalf("%s (-want +got):\n%swarnings: %v", when, diff, warnings.All())
		}
		warnings.TakeAll()
	}
	alive := func(id, addr string) discovery.Member {
		return discovery.Member{NodeID: id, Addr: netip.MustParseAddrPort(addr), Status: discovery.Alive}
	}
	members := []discovery.Member{alive("n1", "127.0.0.1:1"), alive("n2", "127.0.0.1:2"), alive("n3", "[::1]:3")}
	nobody := func(string) bool { return false }

	book := open()
	book.update(members, nobody)
	book.update(members, nobody)
	expect("while the file cannot be written", 1, map[string]string{})
	if err := os.Mkdir(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	book.update(members, nobody)
	expect("once it can", 0, map[string]string{"n2": "127.0.0.1:2", "n3": "[::1]:3"})
	open().update([]discovery.Member{alive("n2", "127.0.0.1:22")}, nobody)
	expect("after n2 moved and n3 failed", 0, map[string]string{"n2": "127.0.0.1:22", "n3": "[::1]:3"})
	open().update(nil, func(id string) bool { return id == "n3" })
	expect("after n3 was forgotten", 0, map[string]string{"n2": "127.0.0.1:22"})

	if err := os.WriteFile(filepath.Join(dir, addressBookFile), []byte(`{"n2":"127.0`), 0o600); err != nil {
		t.Fatal(err)
	}
	expect("with a corrupt file", 1, map[string]string{})
}
