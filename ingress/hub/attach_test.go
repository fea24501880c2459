package hub

import (
	"net/url"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testport"
)

func uplinkTo(host string) []*url.URL { return []*url.URL{{Scheme: "nats", Host: host}} }

// Routes need equal names, so neither an upgrade nor an uplink with the default domain may change the name.
func TestTheClusterNameHoldsOnlyARequestedDomain(t *testing.T) {
	t.Parallel()
	const remote = `jetstream { domain: edge }, leafnodes { remotes: [{ url: "nats://127.0.0.1:1" }] }`
	for _, c := range []struct {
		cfg        Config
		file, want string
	}{
		{Config{}, remote, "holdfast"},
		{Config{Domain: "edge"}, "", "holdfast"},
		{Config{UplinkURLs: uplinkTo("127.0.0.1:1")}, "", "holdfast"},
		{Config{UplinkURLs: uplinkTo("127.0.0.1:1"), Domain: "edge"}, "", "holdfast-edge"},
		{Config{Domain: "edge"}, remote, "holdfast-edge"},
		{Config{}, "cluster { name: east }", "east"},
		{Config{}, "gateway { name: east, port: -1 }, accounts { S {} }, system_account: S", "east"},
		{Config{UplinkURLs: uplinkTo("127.0.0.1:1"), Domain: "edge"}, "cluster { name: east }", "east"},
	} {
		c.cfg.DefaultClusterName, c.cfg.RouteListen, c.cfg.ConfigFile = "holdfast", "127.0.0.1:0", write(t, "nats.conf", c.file)
		p, err := newPlan(c.cfg)
		if err != nil {
			t.Fatal(err)
		}
		if o, err := p.options(nil); err != nil || o.Cluster.Name != c.want {
			t.Errorf("%+v with %q: the name is %q (%v), want %s", c.cfg, c.file, o.Cluster.Name, err, c.want)
		}
	}
}

func TestUplinkSettingsThatContradictTheFileAreRejected(t *testing.T) {
	t.Parallel()
	const account = `{ jetstream: enabled, users: [{ user: %, password: p }] }`
	for file, want := range map[string]string{
		`jetstream { domain: other }`:                            "--js-domain is ours",
		`max_payload: 64KB`:                                      "below --nats-max-payload",
		`leafnodes { remotes: [{ url: "nats://127.0.0.1:2" }] }`: "remove one",
		"accounts { A: " + strings.Replace(account, "%", "a", 1) + ", B: " + strings.Replace(account, "%", "b", 1) + " }": "2 have JetStream",
	} {
		err := Check(Config{
			ConfigFile: write(t, "nats.conf", file), UplinkURLs: uplinkTo("127.0.0.1:1"), Domain: "ours",
			UplinkMaxPayload: 1 << 20, Log: zap.NewNop(),
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", file, err, want)
		}
	}
}

func TestAnUplinkAdmitsOnlyTheUsersOfTheFile(t *testing.T) {
	t.Parallel()
	for _, file := range []string{
		`authorization { users: [{ user: u, password: p }] }`,
		`accounts { SYS { users: [{ user: u, password: p }] } }, system_account: SYS`,
	} {
		h := start(t, Config{ConfigFile: write(t, "nats.conf", file), UplinkURLs: uplinkTo(testport.Reserve(t))})
		connect(t, h.ClientURL(), nats.UserInfo("u", "p"))
		if nc, err := nats.Connect(h.ClientURL()); err == nil {
			nc.Close()
			t.Errorf("%s: an anonymous client connected", file)
		}
	}
}

func TestBadCredentialsAreReportedWithoutTheirContent(t *testing.T) {
	t.Parallel()
	err := CheckCredentials(write(t, "user.creds", "top-secret"))
	if err == nil || !strings.Contains(err.Error(), "no valid user JWT") || strings.Contains(err.Error(), "top-secret") {
		t.Errorf("got %v", err)
	}
}
