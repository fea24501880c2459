package discovery

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestOnlyAddressesThatAPeerCouldListenOnCountAsSeeds(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, own, records, want string }{
		{"several nodes", "192.0.2.1", "192.0.2.2 192.0.2.3", "[192.0.2.2 192.0.2.3]"},
		{"dual stack", "192.0.2.1", "2001:db8::2 ::ffff:192.0.2.2", "[192.0.2.2]"},
		{"dual stack from IPv6", "2001:db8::1", "2001:db8::2 192.0.2.2", "[2001:db8::2]"},
		{"only the other family", "192.0.2.1", "2001:db8::2", "[2001:db8::2]"},
		{"the host's own name", "192.0.2.1", "127.0.1.1", "[192.0.2.1]"},
		{"localhost", "127.0.0.1", "::1 127.0.0.1", "[127.0.0.1]"},
	} {
		var ips []netip.Addr
		for record := range strings.FieldsSeq(tt.records) {
			ips = append(ips, netip.MustParseAddr(record))
		}
		if got := fmt.Sprint(usableAddrs(ips, netip.MustParseAddr(tt.own))); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}
