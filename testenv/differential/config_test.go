package differential

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

const (
	denied      = "denied"
	nobody      = "no responders"
	rejected    = "login rejected"
	success     = "ok"
	testTimeout = 30 * time.Second

	workQueue = `{"name":"S","subjects":["s.>"]}`
	worker    = `{"stream_name":"S","config":{"durable_name":"W","ack_policy":"explicit"}}`
	// lastDelivery stands for the reply subject of the last message that a user pulled.
	lastDelivery = "<ack>"
)

// fixture sends each request to both servers, and expects the same outcome from both.
type fixture struct {
	t *testing.T
	s servers
}

func newFixture(t *testing.T, config string) *fixture {
	t.Helper()
	t.Parallel()
	f := &fixture{t: t}
	dir := t.TempDir()
	t.Cleanup(func() {
		if err := f.s.stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	if err := f.s.start(ctx, dir, config); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *fixture) reload(config string) {
	f.t.Helper()
	writeErr := f.s.writeConfig(config)
	opts, readErr := f.s.jetStreamOptions()
	own, nodeErr := f.s.own.Running()
	if err := errors.Join(writeErr, readErr, nodeErr); err != nil {
		f.t.Fatal(err)
	}
	if err := errors.Join(f.s.srv.ReloadOptions(opts), own.Reload()); err != nil {
		f.t.Fatal(err)
	}
}

// user has a connection to each server.
type user struct {
	t     *testing.T
	sides [2]side
}

type side struct {
	name    string
	nc      *nats.Conn // nil if the login was rejected
	inbox   string
	replies chan *nats.Msg
	denials chan struct{}
	ack     string
}

func (f *fixture) as(name string) *user { return f.connect(nats.UserInfo(name, password)) }

func (f *fixture) connect(opts ...nats.Option) *user {
	want, got := f.s.addresses()
	return f.connectTo(want, got, opts...)
}

func (f *fixture) connectTo(want, got string, opts ...nats.Option) *user {
	f.t.Helper()
	u := &user{t: f.t, sides: [2]side{{name: "JetStream"}, {name: "Holdfast"}}}
	for i, url := range []string{want, got} {
		s := &u.sides[i]
		s.inbox, s.replies, s.denials = nats.NewInbox(), make(chan *nats.Msg, 16), make(chan struct{}, 16)
		onError := nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrPermissionViolation) {
				s.denials <- struct{}{}
			}
		})
		nc, err := nats.Connect(url, append([]nats.Option{onError, nats.Timeout(testTimeout)}, opts...)...)
		if errors.Is(err, nats.ErrAuthorization) {
			continue
		}
		if err == nil {
			f.t.Cleanup(nc.Close)
			_, err = nc.ChanSubscribe(s.inbox, s.replies)
		}
		if err != nil {
			f.t.Fatalf("%s: %v", s.name, err)
		}
		s.nc = nc
	}
	return u
}

// expect sends a request. All replies share one inbox, so a second reply to it makes the next call fail.
func (u *user) expect(subject, body, want string) {
	u.t.Helper()
	for i := range u.sides {
		if got := u.sides[i].outcome(subject, body); got != want {
			u.t.Errorf("%s: %s: got %q, want %q", u.sides[i].name, subject, got, want)
		}
	}
}

// roundTrip creates the stream S and takes a message through it.
func (u *user) roundTrip(prefix string) {
	u.t.Helper()
	u.expect(prefix+"STREAM.CREATE.S", workQueue, success)
	u.expect(prefix+"CONSUMER.CREATE.S.W", worker, success)
	u.expect("s.job", "", "stored in S")
	u.expect(prefix+"CONSUMER.MSG.NEXT.S.W", "", "message s.job")
	u.expect(lastDelivery, "+ACK", success)
}

func (s *side) outcome(subject, body string) string {
	if s.nc == nil {
		return rejected
	}
	if subject == lastDelivery {
		subject = s.ack
	}
	if err := s.nc.PublishRequest(subject, s.inbox, []byte(body)); err != nil {
		return err.Error()
	}
	select {
	case <-s.denials:
		return denied
	case <-time.After(testTimeout):
		return "no reply"
	case m := <-s.replies:
		if strings.HasPrefix(m.Reply, "$JS.ACK.") {
			s.ack = m.Reply
			return "message " + m.Subject
		}
		return summary(m)
	}
}

func summary(m *nats.Msg) string {
	var reply struct {
		Error struct {
			Code int `json:"err_code"`
		} `json:"error"`
		Stream string `json:"stream"`
	}
	_ = json.Unmarshal(m.Data, &reply) // the reply to an ack is empty
	switch status := m.Header.Get("Status"); {
	case status == "503":
		return nobody
	case status != "":
		return "status " + status
	case reply.Error.Code != 0:
		return fmt.Sprint("error ", reply.Error.Code)
	case reply.Stream != "":
		return "stored in " + reply.Stream
	}
	return success
}

func TestPermissionsCoverTheDomainPrefix(t *testing.T) {
	const users = `users: [
		{user: admin, password: secret}
		{user: careful, password: secret, permissions { publish { deny: [%s] } }}
		{user: worker, password: secret, permissions { publish { allow: ["$JS.API.CONSUMER.MSG.NEXT.S.W", "$JS.ACK.S.>"] } }}
		{user: prefixed, password: secret, permissions { publish { allow: "$JS.hub.API.>" } }}
	]`
	for name, config := range map[string]string{
		"global account": "jetstream { domain: hub }, authorization {" + users + "}",
		"named account":  "jetstream { domain: hub }, accounts { A { jetstream: enabled, " + users + "} }",
	} {
		t.Run(name, func(t *testing.T) {
			const hub = "$JS.hub.API."
			f := newFixture(t, fmt.Sprintf(config, `"$JS.API.STREAM.DELETE.>"`))
			admin, careful, puller := f.as("admin"), f.as("careful"), f.as("worker")
			admin.roundTrip(hub)
			careful.expect(hub+"STREAM.DELETE.S", "", denied)
			careful.expect(hub+"STREAM.INFO.S", "", success)
			f.as("prefixed").expect(hub+"STREAM.INFO.S", "", denied)
			admin.expect("s.more", "", "stored in S")
			puller.expect(hub+"CONSUMER.MSG.NEXT.S.W", "", "message s.more")
			puller.expect(lastDelivery, "+ACK", success)
			admin.expect(hub+"STREAM.CREATE.K", `{"name":"K","subjects":["$KV.k.>"]}`, success)
			admin.expect(hub+"$KV.k.key", "", "stored in K")

			f.reload(fmt.Sprintf(config, `"$JS.API.>", "$KV.>"`))
			for _, subject := range []string{
				"INFO", "STREAM.NAMES", "STREAM.CREATE.T", "STREAM.UPDATE.S", "STREAM.PURGE.S", "STREAM.DELETE.S",
				"STREAM.MSG.GET.S", "STREAM.MSG.DELETE.S", "STREAM.LEADER.STEPDOWN.S", "CONSUMER.CREATE.S",
				"CONSUMER.DURABLE.CREATE.S.X", "CONSUMER.INFO.S.W", "CONSUMER.DELETE.S.W", "CONSUMER.MSG.NEXT.S.W",
				"DIRECT.GET.S", "$KV.k.key",
			} {
				careful.expect(hub+subject, "", denied)
			}
			admin.expect(hub+"CONSUMER.INFO.S.W", "", success)
		})
	}
}

func TestAnImportTakesOnlyItsOwnSubjects(t *testing.T) {
	const config = `accounts {
	OWNER {
		jetstream: enabled, users: [{user: owner, password: secret}]
		exports: [{service: "$JS.API.>", response_type: stream}, {service: "$JS.ACK.S.>"}, {service: "s.>"}]
	}
	PART {
		jetstream: enabled, users: [{user: part, password: secret}]
		imports: [%s]
	}
	PLAIN { users: [{user: plain, password: secret}], imports: [%[1]s] }
	WHOLE {
		users: [{user: whole, password: secret}]
		imports: [
			{service: {account: OWNER, subject: "$JS.API.>"}}, {service: {account: OWNER, subject: "$JS.ACK.S.>"}}
			{service: {account: OWNER, subject: "s.>"}}
		]
	}
}`
	const pull = "$JS.API.CONSUMER.MSG.NEXT.S.W"
	f := newFixture(t, fmt.Sprintf(config,
		`{service: {account: OWNER, subject: "`+pull+`"}}, {service: {account: OWNER, subject: "$JS.ACK.S.>"}}`))
	owner, part, plain := f.as("owner"), f.as("part"), f.as("plain")
	f.as("whole").roundTrip(apiPrefix)
	owner.expect("s.1", "", "stored in S")
	owner.expect("s.2", "", "stored in S")
	part.expect(pull, "", "message s.1")
	part.expect(lastDelivery, "+ACK", success)
	part.expect(apiPrefix+"STREAM.INFO.S", "", "error 10059")
	part.expect(apiPrefix+"STREAM.CREATE.OWN", `{"name":"OWN"}`, success)
	owner.expect(apiPrefix+"STREAM.INFO.OWN", "", "error 10059")
	plain.expect(pull, "", "message s.2")
	plain.expect(apiPrefix+"INFO", "", "error 10039")

	f.reload(fmt.Sprintf(config, `{service: {account: OWNER, subject: "`+pull+`"}, to: next}`))
	owner.expect("s.3", "", "stored in S")
	part.expect("next", "", "message s.3")
	part.expect(pull, "", nobody)
}

func TestMappingsApplyBeforeStreams(t *testing.T) {
	const (
		mappings = `mappings { "in.*": "s.%s.{{wildcard(1)}}" }`
		users    = "users: [{user: app}]"
		domain   = "no_auth_user: app, jetstream { domain: hub }, "
	)
	for name, config := range map[string]string{
		"top level":                 mappings,
		"with users and a domain":   domain + "authorization {" + users + "}, " + mappings,
		"in an account with domain": domain + "accounts { A { jetstream: {}, " + users + ", " + mappings + "} }",
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, fmt.Sprintf(config, "old"))
			app := f.connect()
			app.roundTrip(apiPrefix)
			app.expect("in.a", "", "stored in S")
			f.reload(fmt.Sprintf(config, "new"))
			app.expect("in.b", "", "stored in S")
			app.expect(apiPrefix+"CONSUMER.MSG.NEXT.S.W", "", "message s.old.a")
			app.expect(apiPrefix+"CONSUMER.MSG.NEXT.S.W", "", "message s.new.b")
		})
	}
}

func TestCertificatesMapToUsers(t *testing.T) {
	const config = `tls { cert_file: PEM, key_file: PEM, ca_file: PEM, verify_and_map: true, timeout: 30 }
accounts { A { jetstream: enabled, users: [{user: "%s", permissions { publish { deny: "$JS.API.INFO" } }}] } }`
	f := newFixture(t, fmt.Sprintf(config, certUser))
	app := f.connect(nats.Secure(f.s.tls))
	app.roundTrip(apiPrefix)
	app.expect(apiPrefix+"INFO", "", denied)
	f.reload(fmt.Sprintf(config, "other@example.com"))
	f.connect(nats.Secure(f.s.tls)).expect("s.job", "", rejected)
	f.reload(fmt.Sprintf(config, certUser))
	f.connect(nats.Secure(f.s.tls)).expect("s.job", "", "stored in S")
}

func TestDisabledJetStreamHasNoResponders(t *testing.T) {
	app := newFixture(t, jetStreamOff).connect()
	for _, subject := range []string{"INFO", "STREAM.NAMES", "STREAM.CREATE.S", "DIRECT.GET.S", "CONSUMER.MSG.NEXT.S.W", "X"} {
		app.expect(apiPrefix+subject, "", nobody)
	}
}

func TestTokenLogin(t *testing.T) {
	f := newFixture(t, "authorization { token: secret }")
	f.connect(nats.Token("secret")).roundTrip(apiPrefix)
	f.connect().expect("s.job", "", rejected)
}

func TestSystemAccountAloneLeavesTheGlobalAccountOpen(t *testing.T) {
	f := newFixture(t, "accounts { SYS { users: [{user: sys, password: secret}] } }, system_account: SYS")
	f.connect().roundTrip(apiPrefix)
	f.as("sys").expect("$SYS.REQ.SERVER.PING", "", success)
}

func newKey(t *testing.T, prefix nkeys.PrefixByte) (nkeys.KeyPair, string) {
	t.Helper()
	key, err := nkeys.CreatePair(prefix)
	if err != nil {
		t.Fatal(err)
	}
	public, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return key, public
}

func TestNkeysAndDefaultPermissions(t *testing.T) {
	key, public := newKey(t, nkeys.PrefixByteUser)
	f := newFixture(t, `
READ_ONLY: { publish: "$JS.API.STREAM.INFO.*", subscribe: "_INBOX.>" }
no_auth_user: guest
accounts { A {
	jetstream: enabled, default_permissions: $READ_ONLY
	users: [
		{user: guest}, {nkey: `+public+`, permissions { publish: ">" }}
		{user: replier, password: secret, permissions {
			publish: "$JS.API.CONSUMER.MSG.NEXT.S.W", subscribe { deny: "s.>" }, allow_responses: true
		}}
	]
} }`)
	owner, replier := f.connect(nats.Nkey(public, key.Sign)), f.as("replier")
	owner.roundTrip(apiPrefix)
	owner.expect("s.more", "", "stored in S")
	replier.expect(apiPrefix+"CONSUMER.MSG.NEXT.S.W", "", "message s.more")
	replier.expect(lastDelivery, "+ACK", success)
	guest := f.connect()
	guest.expect(apiPrefix+"STREAM.INFO.S", "", success)
	guest.expect("s.job", "", denied)
}

func TestAuthCalloutPlacesUsersInAccounts(t *testing.T) {
	issuer, public := newKey(t, nkeys.PrefixByteAccount)
	f := newFixture(t, `
accounts { AUTH { users: [{user: auth, password: secret}] }, APP { jetstream: enabled } }
authorization { timeout: 30, auth_callout { issuer: `+public+`, account: AUTH, auth_users: [auth] } }`)
	decide := func(m *nats.Msg) {
		req, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err != nil {
			t.Error(err)
			return
		}
		claims, reply := jwt.NewUserClaims(req.UserNkey), jwt.NewAuthorizationResponseClaims(req.UserNkey)
		claims.Audience, reply.Audience = "APP", req.Server.ID
		reply.Jwt, err = claims.Encode(issuer)
		if req.ConnectOptions.Username != "app" {
			reply.Jwt, reply.Error = "", "unknown user"
		}
		text, encodeErr := reply.Encode(issuer)
		if err := errors.Join(err, encodeErr, m.Respond([]byte(text))); err != nil {
			t.Error(err)
		}
	}
	for _, s := range f.as("auth").sides {
		_, err := s.nc.Subscribe("$SYS.REQ.USER.AUTH", decide)
		if err := errors.Join(err, s.nc.FlushTimeout(testTimeout)); err != nil {
			t.Fatal(err)
		}
	}
	f.as("app").roundTrip(apiPrefix)
	f.as("other").expect("s.job", "", rejected)
}

func TestWebsocketClients(t *testing.T) {
	f := newFixture(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }
accounts {
	A { jetstream: enabled, users: [{user: web, password: secret, allowed_connection_types: [WEBSOCKET]}] }
	SYS { users: [{user: sys, password: secret}] }
}
system_account: SYS`)
	var urls [2]string
	for i, s := range f.as("sys").sides {
		m, err := s.nc.Request("$SYS.REQ.SERVER.PING.VARZ", nil, testTimeout)
		if err != nil {
			t.Fatal(err)
		}
		var varz struct {
			Data struct{ Websocket struct{ Port int } }
		}
		if err := json.Unmarshal(m.Data, &varz); err != nil {
			t.Fatal(err)
		}
		urls[i] = fmt.Sprint("ws://127.0.0.1:", varz.Data.Websocket.Port)
	}
	f.connectTo(urls[0], urls[1], nats.UserInfo("web", password)).roundTrip(apiPrefix)
	f.as("web").expect("s.job", "", rejected)
}

func TestQuotasHaveTheSameErrors(t *testing.T) {
	const config = `jetstream { max_file: 10MB }
accounts { A { jetstream { max_streams: %d, max_consumers: 1, max_file: 4KB }, users: [{user: app, password: secret}] } }`
	f := newFixture(t, fmt.Sprintf(config, 1))
	app := f.as("app")
	app.roundTrip(apiPrefix)
	app.expect(apiPrefix+"STREAM.CREATE.T", `{"name":"T"}`, "error 10027")
	app.expect(apiPrefix+"CONSUMER.CREATE.S.X", strings.Replace(worker, `"W"`, `"X"`, 1), "error 10026")
	app.expect("s.job", strings.Repeat("x", 5000), "error 10002")
	f.reload(fmt.Sprintf(config, 2))
	app.expect(apiPrefix+"STREAM.CREATE.T", `{"name":"T","max_bytes":100000}`, "error 10047")
	app.expect(apiPrefix+"STREAM.CREATE.T", `{"name":"T"}`, success)
}
