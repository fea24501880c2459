package natsclient

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// fakeServer greets with further INFO fields, and responds to a request with the text that respond returns.
func fakeServer(t *testing.T, info string, respond func(self, inbox string) string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	serve := func(conn net.Conn) {
		defer conn.Close()
		_, _ = fmt.Fprintf(conn, "INFO {\"max_payload\":1000%s}\r\n", info)
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			switch words := strings.Split(lines.Text(), " "); words[0] {
			case "PING":
				_, _ = fmt.Fprint(conn, "PONG\r\n")
			case "PUB":
				_, _ = fmt.Fprint(conn, respond(l.Addr().String(), words[2]), "\r\n")
			}
		}
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go serve(conn)
		}
	}()
	return l.Addr().String()
}

func TestACommandLeavesANodeThatIsCutOffAndRepeatsItsRead(t *testing.T) {
	t.Parallel()
	healthy := fakeServer(t, "", func(_, inbox string) string { return "MSG " + inbox + " 1 2\r\nok" })
	sendAway := func(self, _ string) string {
		return fmt.Sprintf(`INFO {"ldm":true,"max_payload":1000,"connect_urls":[%q]}`, self)
	}
	for name, url := range map[string]string{
		"to another URL":        fakeServer(t, "", sendAway) + "," + healthy,
		"to a withdrawn server": fakeServer(t, fmt.Sprintf(`,"connect_urls":[%q]`, healthy), sendAway),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nc, err := new(Flags).Connect(&Dial{
				URL: url, Timeout: time.Minute, OnError: func(error) {}, Options: []nats.Option{nats.DontRandomize()},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if reply, _, err := RequestAcrossServers(ctx, nc, "", "$JS.API.STREAM.INFO.Q", nil); err != nil || string(reply.Data) != "ok" {
				t.Errorf("%v, %v", reply, err)
			}
		})
	}
}

func TestDestructiveRequestsAreNotRepeated(t *testing.T) {
	t.Parallel()
	for _, verb := range []jsapi.Verb{jsapi.VerbUnknown, jsapi.VerbStreamPurge, jsapi.VerbStreamDelete, jsapi.VerbJobBulk, jsapi.VerbJobSchedule} {
		if repetitionOf(verb, []byte(`{"action":"run"}`)) != never {
			t.Error(verb)
		}
	}
}

func TestACommandThatIsSentAwayEverywhereSlowsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var p departures
		for began := time.Now(); time.Since(began) < time.Minute; {
			<-time.After(p.countNotice())
		}
		if p.notices != 14 {
			t.Errorf("%d reconnects in a minute", p.notices)
		}
		<-time.After(time.Minute)
		if delay := p.countNotice(); delay != leaveDelay {
			t.Errorf("it stays for %v in the next outage", delay)
		}
	})
}
