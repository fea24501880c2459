package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestOnlyConfiguredAddressesAreProxies(t *testing.T) {
	t.Parallel()
	s := Settings{Config: Config{AdminProxy: []string{"192.0.2.7", " 198.51.100.9/24", "2001:db8::/64"}}}
	for peer, want := range map[string]bool{
		"192.0.2.7:1": true, "[::ffff:192.0.2.7]:1": true, "198.51.100.200:1": true, "[2001:db8::5%eth0]:1": true,
		"192.0.2.70:1": false, "127.0.0.1:1": false, "": false,
	} {
		if s.IsAdminProxy(peer) != want {
			t.Errorf("%q: want %v", peer, want)
		}
	}
}

func TestConsoleSettingsWithoutEffectAreRejected(t *testing.T) {
	t.Parallel()
	for want, c := range map[string]*Config{
		"not an IP address": {AdminProxy: []string{"proxy"}}, "without " + TokenFlag: {AdminProxy: []string{"::1"}},
		"without --admin-proxy": {AdminUserHeader: "X-User"}, "a name such as": {AdminUserHeader: "X-User:"},
	} {
		var v problems
		if c.checkConsoleAccess(&v); !strings.Contains(fmt.Sprint(v.errs), want) {
			t.Errorf("got %v, want %q", v.errs, want)
		}
	}
}
