package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/node/secret"
)

func TestShorthandsExpandToAddresses(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		change func(*Config)
		want   string // clients, Raft, gossip, routes, admin | advertised Raft, gossip, routes, admin
	}{
		{
			"IPv4", func(c *Config) { c.Bind = "192.0.2.1" },
			"192.0.2.1:4222 192.0.2.1:7222 192.0.2.1:7223 192.0.2.1:6222 127.0.0.1:8222 | 127.0.0.1:8222",
		},
		{
			"IPv6", func(c *Config) { c.Bind = "[2001:db8::1]" },
			"[2001:db8::1]:4222 [2001:db8::1]:7222 [2001:db8::1]:7223 [2001:db8::1]:6222 127.0.0.1:8222 | 127.0.0.1:8222",
		},
		{
			"a listener's own setting wins",
			func(c *Config) { c.Bind, c.Listen, c.RaftListen, c.SerfListen = "a", "b:1", "c:2", "3" },
			"b:1 c:2 a:3 a:6222 127.0.0.1:8222 | 127.0.0.1:8222",
		},
		{
			"an explicit default wins",
			func(c *Config) { c.Bind, c.ExplicitListeners = "a", []string{"route-listen"} },
			"a:4222 a:7222 a:7223 127.0.0.1:6222 127.0.0.1:8222 | 127.0.0.1:8222",
		},
		{
			"every interface",
			func(c *Config) {
				c.Bind, c.Advertise, c.RaftListen, c.RouteAdvertise = "0.0.0.0", "out", "1", "other:2"
				c.AdminListen, c.AdminTokenFile = "0.0.0.0:8222", "token"
			},
			"0.0.0.0:4222 0.0.0.0:1 0.0.0.0:7223 0.0.0.0:6222 0.0.0.0:8222 | out:1 out:7223 other:2 out:8222",
		},
		{
			"admin on every interface is listed at the node's address",
			func(c *Config) { c.Bind, c.AdminListen, c.AdminTokenFile = "a", ":1", "token" },
			"a:4222 a:7222 a:7223 a:6222 :1 | a:1",
		},
		{
			"URLs and bare ports",
			func(c *Config) { c.Listen, c.AdminListen, c.RaftListen = "nats://a:1", "http://127.0.0.1:2/", "3" },
			"a:1 127.0.0.1:3 127.0.0.1:7223 127.0.0.1:6222 127.0.0.1:2 | 127.0.0.1:2",
		},
	} {
		c := valid()
		c.ClusterSecret = secret.New()
		tt.change(&c)
		if err := c.Validate(); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		e := expanded(c)
		got := strings.Join(strings.Fields(strings.Join([]string{
			e.Listen, e.RaftListen, e.SerfListen, e.RouteListen, e.AdminListen, "|",
			e.RaftAdvertise, e.SerfAdvertise, e.RouteAdvertise, e.AdminAddr(),
		}, " ")), " ")
		if got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestJoinTakesHostsAndTheNodeItself(t *testing.T) {
	t.Parallel()
	c := valid()
	c.Join = []string{"127.0.0.1", " queue.example ", "::1", "[2001:db8::1]", "b:9"}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	want := []string{"127.0.0.1:7223", "queue.example:7223", "[::1]:7223", "[2001:db8::1]:7223", "b:9"}
	if diff := cmp.Diff(want, expanded(c).Join); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	c.Join, c.BootstrapExpect = []string{"127.0.0.1"}, 3
	if err := c.Validate(); err != nil {
		t.Errorf("the first node of a new cluster may name only itself: %v", err)
	}
}

func TestBadHostsGetOneError(t *testing.T) {
	t.Parallel()
	key := secret.New()
	for _, tt := range []struct{ bind, advertise, secret, setting, text string }{
		{"192.0.2.1", "", "", "--bind", "holdfast secret new"},
		{"192.0.2.1:4222", "", key, "--bind", "without a port"},
		{"192.0.2.256", "", key, "--bind", "not an IP address or a host name"},
		{"a b", "", key, "--bind", "not an IP address or a host name"},
		{"0.0.0.0", "", key, "--bind", "give --advertise"},
		{"::", "", key, "--bind", "give --advertise"},
		{"0.0.0.0", "0.0.0.0", key, "--advertise", "every interface"},
		{"0.0.0.0", "a:1", key, "--advertise", "without a port"},
		{"", "192.0.2.1", key, "--advertise", "add --bind"},
	} {
		c := valid()
		c.Bind, c.Advertise, c.ClusterSecret = tt.bind, tt.advertise, tt.secret
		err := c.Validate()
		if got := settingErrors(err); len(got) != 1 || got[0].Setting != tt.setting || !strings.Contains(err.Error(), tt.text) {
			t.Errorf("--bind %q --advertise %q: %v; want one error about %s with %q",
				tt.bind, tt.advertise, err, tt.setting, tt.text)
		}
	}
}

func TestAddressesTakeBareHostsAndSchemes(t *testing.T) {
	t.Parallel()
	c := valid()
	c.ClusterSecret = secret.New()
	c.Listen, c.AdminListen, c.RaftListen, c.RouteListen = "NATS://0.0.0.0", "::1", "tcp://a", "nats://a:1/"
	c.RaftAdvertise, c.RouteAdvertise, c.Peers = "out", "2", []string{"n1=out", " n2 = tcp://b:3 "}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	e := expanded(c)
	got := strings.Join(append([]string{
		e.Listen, e.AdminListen, e.RaftListen, e.RouteListen, e.RaftAdvertise, e.RouteAdvertise,
	}, e.Peers...), " ")
	if want := "0.0.0.0:4222 [::1]:8222 a:7222 a:1 out:7222 a:2 n1=out:7222 n2=b:3"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, seed := range []string{"${SEED}:7223", "10.0.0.256:7223", "nats://a:4222", "http://a"} {
		c := valid()
		c.Join = []string{seed}
		if got := settingError(t, c.Validate()); got.Setting != "--join" || !strings.Contains(got.Cure, ":7223") {
			t.Errorf("%s: %+v", seed, got)
		}
	}
}

func expanded(c Config) *Settings {
	c.expandShorthands()
	return &Settings{Config: c}
}
