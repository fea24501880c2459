package hub

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.uber.org/zap"
)

const leafnodeListener = `leafnodes { listen: "127.0.0.1:-1" }` + "\n"

func TestShortAckPermissionsCoverTheLongForm(t *testing.T) {
	t.Parallel()
	const users = `authorization {
		default_permissions { publish { allow: ["$JS.ACK.MAIL.>", "$JS.ACK.*.*.LONG.>", "end"], deny: ["$JS.*.MAIL.audit.>"] } }
		users: [{user: worker, password: p}]
	}`
	for domain, settings := range map[string]string{"_": "", "hub": "jetstream { domain: hub }\n"} {
		h := start(t, Config{ConfigFile: write(t, "nats.conf", settings+leafnodeListener+users)})
		leader := service(t, h, globalAccount)
		received, err := leader.SubscribeSync(">")
		if err := errors.Join(err, leader.Flush()); err != nil {
			t.Fatal(err)
		}
		worker := connect(t, h.ClientURL(), nats.UserInfo("worker", "p"), nats.ErrorHandler(ignoreErrors))
		for ack, want := range map[string]bool{
			"MAIL.workers": true, "%s.hash.MAIL.workers": true, "%s.hash.LONG.workers": true,
			"%s.hash.MAIL.audit": false, "%s.hash.OTHER.workers": false, "other.hash.MAIL.workers": false,
		} {
			subject := "$JS.ACK." + strings.ReplaceAll(ack, "%s", domain) + ".1.1.1.1.0"
			if err := errors.Join(worker.Publish(subject, nil), worker.Publish("end", nil)); err != nil {
				t.Fatal(err)
			}
			got := false
			for last := ""; last != "end"; {
				m, err := received.NextMsg(testTimeout)
				if err != nil {
					t.Fatal(err)
				}
				last = m.Subject
				got = got || last == subject
			}
			if got != want {
				t.Errorf("%s has arrived: %t, want %t", subject, got, want)
			}
		}
	}
}

func TestAListenerMakesAcksLong(t *testing.T) {
	t.Parallel()
	if h := start(t, Config{ConfigFile: write(t, "nats.conf", leafnodeListener)}); !h.LongAcks(globalAccount) {
		t.Error("the acks are short")
	}
}

func TestAnImportThatMissesLongAcksIsRejected(t *testing.T) {
	t.Parallel()
	const accounts = `accounts {
		A { jetstream: enabled, users: [{user: a, password: a}], exports: [{service: "$JS.ACK.>"}] }
		B { users: [{user: b, password: b}], imports: [{service: {account: A, subject: %q}}] }
	}`
	for subject, accepted := range map[string]bool{"$JS.ACK.S.>": false, "$JS.ACK.*.*.S.>": true, "$JS.ACK.>": true} {
		err := Check(Config{ConfigFile: write(t, "nats.conf", leafnodeListener+fmt.Sprintf(accounts, subject)), Log: zap.NewNop()})
		if (err == nil) != accepted || (err != nil && !strings.Contains(err.Error(), "import $JS.ACK._.*.S.>")) {
			t.Errorf("%s: %v", subject, err)
		}
	}
}
