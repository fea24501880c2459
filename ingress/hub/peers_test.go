package hub

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testport"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func setPeers(t *testing.T, h *Hub, peers ...*Hub) {
	t.Helper()
	addrs := map[string]string{}
	for _, p := range peers {
		addrs[p.ServerName()] = p.RouteAddr()
	}
	if err := h.SetPeers(addrs); err != nil {
		t.Fatal(err)
	}
}

// waitUp waits until all connections between the hubs are established.
func waitUp(t *testing.T, hubs ...*Hub) {
	t.Helper()
	for _, h := range hubs {
		for _, o := range hubs {
			poll.Within(t, testTimeout, "route from "+h.ServerName()+" to "+o.ServerName(), func() bool {
				up, _ := h.Route(o.ServerName())
				return up || o == h
			})
		}
	}
}

func TestARouteCountsOnlyTheSubscriptionsOfApplications(t *testing.T) {
	t.Parallel()
	a, b := routed(t, "a", Config{}), routed(t, "b", Config{})
	setPeers(t, a, b)
	setPeers(t, b, a)
	waitUp(t, a, b)
	poll.Within(t, testTimeout, "the subscriptions of the system account", func() bool {
		return a.srv.SystemAccount().SubscriptionInterest("$SYS.REQ.SERVER." + b.srv.ID() + ".VARZ")
	})
	if _, count := a.Route("b"); count != 0 {
		t.Errorf("%d subscriptions before any client has subscribed", count)
	}
	if _, err := connect(t, b.ClientURL()).SubscribeSync("jobs"); err != nil {
		t.Fatal(err)
	}
	poll.Within(t, testTimeout, "the client's subscription", func() bool {
		_, count := a.Route("b")
		return count == 1
	})
}

// A reload would check every password again and accept no connection meanwhile.
func TestPeersComeAndGoWithoutAReload(t *testing.T) {
	t.Parallel()
	conf := write(t, "hub.conf", `authorization { user: u, password: `+bcryptOfSecret+` }
		cluster { authorization { user: r, password: p } }`)
	a, b := routed(t, "a", Config{ConfigFile: conf}), routed(t, "b", Config{ConfigFile: conf})
	cfg := Config{ConfigFile: conf, RouteListen: testport.Reserve(t)}
	c := routed(t, "c", cfg)
	loaded := a.srv.ConfigTime()
	client := func(h *Hub) *nats.Conn {
		return connect(t, h.ClientURL(), nats.UserInfo("u", "secret"), nats.NoReconnect())
	}
	atA, atB := client(a), client(b)
	for _, h := range []*Hub{a, b, c} {
		setPeers(t, h, a, b, c)
	}
	waitUp(t, a, b, c)
	hear(t, atA, atB, client(c))

	c.Stop()
	waitRoutes(t, a, b)
	c = routed(t, "c", cfg) // it knows no peer, so the others must dial
	waitUp(t, a, b, c)
	hear(t, atA, atB, client(c))

	c.Stop()
	setPeers(t, a, b)
	waitRoutes(t, a, b)
	hear(t, atA, atB)
	if !a.srv.ConfigTime().Equal(loaded) {
		t.Error("the configuration was reloaded")
	}
}

func TestPeersWithSettingsThatNeedExplicitRoutes(t *testing.T) {
	t.Parallel()
	for name, conf := range map[string]string{
		"no pool":           `cluster { pool_size: -1 }`,
		"no system account": `no_system_account: true`,
		"hashed password": `cluster { authorization { user: r, password: ` + bcryptOfSecret + ` }
			routes: ["nats-route://r:secret@` + testport.Reserve(t) + `"] }`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := Config{ConfigFile: write(t, "hub.conf", conf)}
			a, b := routed(t, "a", cfg), routed(t, "b", cfg)
			setPeers(t, a, b)
			waitUp(t, a, b)
		})
	}
}

// standIn listens like the route port of the server "gone", rejects every CONNECT, and counts them.
func standIn(t *testing.T) (addr string, connects *atomic.Int32) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	connects = new(atomic.Int32)
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = fmt.Fprint(conn, "INFO {\"server_name\":\"gone\"}\r\n")
			_, _ = bufio.NewReader(conn).ReadString('\n')
			_, _ = fmt.Fprint(conn, "-ERR 'Authorization Violation'\r\n")
			conn.Close()
			connects.Add(1)
		}
	}()
	return ln.Addr().String(), connects
}

func TestFailingPeerIsLoggedOnceAndNotDialedAfterItsRemoval(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.InfoLevel)
	h := routed(t, "a", Config{Log: zap.New(core)})
	addr, connects := standIn(t)
	if err := h.SetPeers(map[string]string{"gone": addr}); err != nil {
		t.Fatal(err)
	}
	poll.Within(t, testTimeout, "a second attempt", func() bool { return connects.Load() >= 2 })
	setPeers(t, h)
	h.wg.Wait() // nothing is left that could dial
	if got := logs.FilterField(zap.String("node", "gone")).All(); len(got) != 1 || !strings.Contains(got[0].Message, "rejected") {
		t.Errorf("logged %v", got)
	}
}

func TestSilentRouteIsDropped(t *testing.T) {
	t.Parallel()
	h := routed(t, "a", Config{})
	conn, err := net.Dial("tcp", h.RouteAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = fmt.Fprint(conn, `CONNECT {"name":"X","cluster":"c"}`+"\r\n"+`INFO {"server_id":"X","server_name":"x","route_pool_size":3}`+"\r\n")
	routes := func(want int) func() bool {
		return func() bool { names, _ := h.RouteNames(); return len(names) == want }
	}
	poll.Within(t, testTimeout, "the route is established", routes(1))
	poll.Within(t, testTimeout, "the route is dropped", routes(0))
}

func TestHeldClientsWaitAndOursDoNot(t *testing.T) {
	t.Parallel()
	h := start(t, Config{HoldClients: true})
	outside, err := net.Dial("tcp", h.ClientAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	greeted := func(conn net.Conn, within time.Duration) bool {
		_ = conn.SetReadDeadline(time.Now().Add(within))
		line, _ := bufio.NewReader(conn).ReadString('\n')
		return strings.HasPrefix(line, "INFO ")
	}
	access, err := h.Client(globalAccount)
	if err != nil {
		t.Fatal(err)
	}
	own, err := access.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	if !greeted(own, testTimeout) || leafAccount(t, h, globalAccount) != globalAccount {
		t.Error("our own connections were held")
	}
	if greeted(outside, 200*time.Millisecond) || !h.HoldsClients() {
		t.Error("a client was let in early")
	}
	h.AdmitClients()
	if !greeted(outside, testTimeout) || h.HoldsClients() {
		t.Error("the held client was not let in")
	}
}

func TestStopEndsHeldClients(t *testing.T) {
	t.Parallel()
	h := start(t, Config{HoldClients: true})
	if _, err := nats.Connect(h.ClientURL(), nats.Timeout(50*time.Millisecond)); err == nil {
		t.Fatal("a client was let in")
	}
	h.Stop()
	if h.srv.Running() {
		t.Error("the server still runs")
	}
}

func TestSecurityRouteSettingsThatCannotWorkAreRejected(t *testing.T) {
	t.Parallel()
	cert, key := certFiles(t)
	for want, cfg := range map[string]Config{
		`"cluster.authorization.password" is a bcrypt hash`: {
			ConfigFile: write(t, "hub.conf", `cluster { authorization { user: r, password: `+bcryptOfSecret+` } }`),
		},
		`"cluster.tls" conflicts with the cluster secret`: {
			ConfigFile: write(t, "hub.conf", fmt.Sprintf(`cluster { tls { cert_file: %q, key_file: %q } }`, cert, key)),
			RouteTLS:   &tls.Config{},
		},
	} {
		cfg.ClusterName, cfg.RouteListen, cfg.Listen = "c", "127.0.0.1:0", "127.0.0.1:0"
		if err := startError(t, cfg); !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
