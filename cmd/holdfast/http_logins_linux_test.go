package main

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestHTTPGivesTheRecipesUsersWhatNATSDoes(t *testing.T) {
	t.Parallel()
	r := startRecipe(t)
	r.shell(t.Context(), r.block("backups and the console"))
	links, _ := r.connect("caller")
	ca := filepath.Join(r.dir, "ca.pem")
	g := startGateway(r.queueTest, "--tlsca", ca, "--user", "caller", "--password="+links.Opts.Password,
		"--https-cert", ca, "--https-key", filepath.Join(r.dir, "server-key.pem"))
	roots, err := links.Opts.RootCAsCB()
	g.must(err)
	g.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	const queue = " /v1/queues/EMAILS"
	subjects := map[string]string{
		"POST" + queue + "/tasks/send": "emails.send", "POST /tasks/send": "shop.send", "GET /jobs/1": "$JS.API.JOB.INFO.SHOP",
		"GET" + queue + "/jobs/1": "$JS.API.JOB.INFO.EMAILS", "GET" + queue + "/jobs/999/events": "$JS.API.JOB.INFO.EMAILS",
		"POST" + queue + "/jobs/1/signals/a": "$JS.API.JOB.SIGNAL.EMAILS", "POST" + queue + "/jobs/1/messages/a": "$JS.API.JOB.SIGNAL.EMAILS",
		"DELETE" + queue + "/ids/none": "$JS.API.JOB.CANCEL.EMAILS",
	}
	for _, user := range []string{"producer", "caller", "worker", "parent", "scheduler", "operator"} {
		for request, subject := range subjects {
			nc, _ := r.connect(user)
			g.must(cmp.Or(nc.Publish(subject, nil), nc.Flush()))
			want := "(200|202|404)"
			if errors.Is(nc.LastError(), nats.ErrPermissionViolation) {
				want = "403.*may not publish to " + regexp.QuoteMeta(subject)
			}
			g.expect(request, "", want, basicLogin(user, nc.Opts.Password), "Host: jobs.test")
			g.expect(request, "", "401", basicLogin(user, "wrong"))
		}
	}
	for request := range subjects {
		g.expect(request, "", "401.*Www-Authenticate")
	}
	producer, _ := r.connect("producer")
	login := basicLogin("producer", producer.Opts.Password)
	g.expect("POST"+queue+"/tasks/send?wait=1m", "", `202.*"warning":"the job is stored.*JOB.INFO`, login)
	g.expect("POST"+queue+"/tasks/send", "", "403.*may not subscribe", login, "Holdfast-Inbox-Prefix: _INBOX_worker")
	g.expect(signRequest("DELETE"+queue+"/jobs/1"), "", "403.*JOB.CANCEL")
	g.follow(signRequest("GET" + queue + "/jobs/1/events"))("id: 0")
}

func TestHTTPLoginsKeepTheirAccountsAndCanBeRevoked(t *testing.T) {
	t.Parallel()
	const users = `accounts {
		A { jetstream: enabled, users: [{user: own, password: o}, {user: ann, password: before}
			{user: producer, password: p, permissions {publish: ["t.>", "shop.>", "none.>"], subscribe: ["_INBOX_apps.>"]}}] }
		B { jetstream: enabled, users: [{user: bob, password: b}] } }`
	dir := t.TempDir()
	listen, err := testenv.NewPorts(t).Address()
	q := queueTest{t: t, url: "nats://own:o@" + listen}
	q.must(err)
	n := testenv.Start(t, func(c *node.Config) { c.Listen, c.NATSConfig = listen, writeSettings(t, dir, "nats.conf", users) })
	g, ann := startGateway(q), basicLogin("ann", "before")
	g.expect("POST /tasks/a", "", "401") // the login in the URL serves only links
	g.expect("POST /tasks/a", "", "202", ann)
	g.expect(signRequest("GET /jobs/1"), "", "200")
	g.expect("GET /jobs/1", "", "404.*unknown_queue", basicLogin("bob", "b"))

	shop := shopClient{newBackupClient(t.Context(), t, q.url)}
	shop.send("$JS.API.JOB.DECLARE.T", `{"tenant_token":2}`, "created")
	producer, inbox := basicLogin("producer", "p"), "Holdfast-Inbox-Prefix: _INBOX_apps"
	g.expect("POST /tasks/a", "", "403.*Holdfast-Inbox-Prefix", producer)
	g.expect("POST /tasks/a", "", `202 {"seq":2`, producer, inbox)
	g.expect("POST /v1/queues/T/tasks/billing.run", "", "400.*tenant_required", producer, inbox)
	g.expect("POST /v1/queues/T/tasks/billing.run?tenant=acme", "", "400.*Holdfast-Tenant-Token", producer, inbox)
	g.expect("POST /v1/queues/T/tasks/billing.run?tenant=acme", "", `202 {"seq":1`, producer, inbox, "Holdfast-Tenant-Token: 2")
	g.expect("POST /v1/queues/NONE/tasks/a", "", "404.*unknown_queue", producer, inbox)
	// To this user, a deleted queue looks like one without a leader, unless the job arrives during the deletion.
	shop.send("$JS.API.STREAM.DELETE.T", "", "success")
	g.expect("POST /v1/queues/T/tasks/billing.run?tenant=acme", "", "(503.*no leader or was deleted|404.*unknown_queue)",
		producer, inbox, "Holdfast-Tenant-Token: 2")

	read := g.follow("GET /jobs/1/events", ann)
	writeSettings(t, dir, "nats.conf", strings.Replace(users, "before", "after", 1))
	read("unauthorized")
	g.expect("GET /jobs/1", "", "401", ann)
	g.must(n.Stop(t.Context()))
	poll.For(t, "the readiness to end", func() bool { return strings.HasPrefix(g.call("GET /readyz", ""), "503") })
	g.expect("GET /healthz", "", "200")
	ann = basicLogin("ann", "after")
	g.expect("POST /tasks/a", "", "503.*unavailable", ann)
	g.must(cmp.Or(n.Start(t.Context()), n.WaitReady(t.Context())))
	g.expect("POST /tasks/a", "", `202 {"seq":3`, ann)
}

func TestHTTPBearerTokens(t *testing.T) {
	t.Parallel()
	g := startGateway(startQueueTest(t, "authorization { token: right }"), "--token", "right")
	g.expect("POST /tasks/a", "", "202", "Authorization: bearer right")
	for _, wrong := range []string{"Bearer wrong", "Bearer", "Digest right", "Basic !", ""} {
		g.expect("POST /tasks/a", "", "401", "Authorization: "+wrong)
	}
}

// The server has no queues, so a denied subject shows that the login was accepted.
func TestHTTPAcceptsOnlyBearerJWTs(t *testing.T) {
	t.Parallel()
	q := queueTest{t: t}
	publicKey := func(pair nkeys.KeyPair, err error) string {
		q.must(err)
		key, err := pair.PublicKey()
		q.must(err)
		return key
	}
	operator, err := nkeys.CreateOperator()
	options := &server.Options{
		Host: "127.0.0.1", Port: -1, NoSigs: true, AuthTimeout: 60,
		TrustedKeys: []string{publicKey(operator, err)}, AccountResolver: &server.MemAccResolver{},
	}
	account, err := nkeys.CreateAccount()
	claims := jwt.NewAccountClaims(publicKey(account, err))
	token, err := claims.Encode(operator)
	q.must(cmp.Or(err, options.AccountResolver.Store(claims.Subject, token)))
	external, err := server.NewServer(options)
	q.must(err)
	external.Start()
	t.Cleanup(external.Shutdown)
	poll.For(t, "the server", func() bool { return external.ReadyForConnections(time.Second) })
	q.url = external.ClientURL()
	g := startGatewayWithSecret(q, "")
	for isBearer, want := range map[bool]string{true: "403.*may not publish to shop.a", false: "401"} {
		user := jwt.NewUserClaims(publicKey(nkeys.CreateUser()))
		user.BearerToken, user.Pub.Deny = isBearer, []string{">"}
		token, err := user.Encode(account)
		q.must(err)
		g.expect("POST /tasks/a", "", want, "Authorization: Bearer "+token)
	}
	g.expect(signRequestWith("", "GET /jobs/1", time.Now(), time.Hour), "", "403.*accepts no links")
}
