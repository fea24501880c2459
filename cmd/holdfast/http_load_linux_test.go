package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

// Each key is sent twice, and a third job without a key is sent once, which shows whether its reply was true.
func TestHTTPStoresEachJobOnceThroughKills(t *testing.T) {
	t.Parallel()
	keys, kills, ctx, q := sized(300, 10_000), sized(2, 8), t.Context(), queueTest{t: t}
	cluster, err := process.New(process.Config{Bin: os.Args[0], Dir: t.TempDir(), Nodes: 3, Args: []string{"--elect-after", "2s"}})
	q.must(err)
	t.Cleanup(cluster.Close)
	q.must(cmp.Or(cluster.StartAll(), cluster.WaitReady(ctx)))
	q.url = cluster.URLs()
	var gateway atomic.Pointer[gatewayTest]
	gateway.Store(new(startGateway(q)))
	replies, work := make([][3]string, keys), make(chan int)
	var callers sync.WaitGroup
	for range 64 {
		//nolint:contextcheck // a call uses the context of its test
		callers.Go(func() {
			for i := range work {
				key, turn := i/3, i%3
				if turn == 2 {
					replies[key][turn] = gateway.Load().call("POST /tasks/a", fmt.Sprint("plain", key))
					continue
				}
				_ = process.Until(ctx, func() error {
					replies[key][turn] = gateway.Load().call("POST /tasks/a", fmt.Sprint(key), fmt.Sprint("Idempotency-Key: ", key))
					if first := replies[key][turn][0]; first != '2' && first != '4' {
						return errors.New("unconfirmed")
					}
					return nil
				})
			}
		})
	}
	finish := sync.OnceFunc(func() {
		close(work)
		callers.Wait()
	})
	t.Cleanup(finish)
	var leader *process.Node
	for i, period := 0, 3*keys/(kills+1)+1; i < 3*keys; i++ {
		switch i % (2 * period) {
		case period / 2:
			q.must(cmp.Or(cluster.StartAll(), cluster.WaitReady(ctx)))
			leader, err = cluster.Leader(ctx, 1)
			q.must(err)
		case period:
			q.must(leader.Kill())
		case 2*period - 1: // every other gateway gives up before an election is over
			q.must(gateway.Load().child.Kill())
			gateway.Store(new(startGateway(q, "--timeout", []string{"1s", "10s"}[i/(2*period)%2])))
		}
		work <- i
	}
	finish()

	stored, stream := map[string]string{}, newBackupClient(ctx, t, q.url).stream("SHOP")
	for seq := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(ctx, seq+1)
		q.must(err)
		if stored[string(m.Data)] != "" {
			t.Errorf("job %s is stored twice", m.Data)
		}
		stored[string(m.Data)] = fmt.Sprintf(`202 {"seq":%d,`, m.Sequence)
	}
	statuses := map[string]int{}
	for key, got := range replies {
		if want := stored[fmt.Sprint(key)]; want == "" || !strings.HasPrefix(got[0], want) || !strings.HasPrefix(got[1], want) {
			t.Fatalf("key %d is stored as %q, and got %q", key, want, got[:2])
		}
		plain := got[2]
		statuses[plain[:4]]++
		isUnknown := strings.HasPrefix(plain, "504") || plain[0] > '9' // an error of the connection
		if want := cmp.Or(stored[fmt.Sprint("plain", key)], "503"); !isUnknown && !strings.HasPrefix(plain, want) {
			t.Fatalf("job %d without a key got %s, want %s", key, plain, want)
		}
	}
	t.Logf("%d jobs are stored; those without a key got %v", len(stored), statuses)
}

func TestHTTPLimits(t *testing.T) {
	t.Parallel()
	g, _ := startShopGateway(t, "--max-requests", "2", "--max-followers", "1", "--max-logins", "2", "--max-body", "5MiB")
	const huge = 4 << 20
	g.readUntil(g.sendRaw("POST /tasks/a", "Content-Length: 9999999999\r\n\r\n"))("--max-body")
	g.readUntil(g.sendRaw("POST /tasks/a", "Transfer-Encoding: chunked\r\n\r\nffffff\r\n"+strings.Repeat("a", 2*huge)))("--max-body")
	g.expect("POST /tasks/a", strings.Repeat("a", huge+1), "413.*max_payload")
	g.expect("POST /tasks/a", strings.Repeat("a", huge), `202 {"seq":1,`)
	g.expect("POST /tasks/a", "", "431", "X-Long: "+strings.Repeat("a", 32<<10))

	follower := g.sendRaw("GET /jobs/1/events", "\r\n")
	g.readUntil(follower)("id: 0")
	g.expect("GET /jobs/1/events", "", "429.*--max-followers.*Retry-After")
	g.expect("GET /jobs/1?wait=1m", "", "429")
	g.expect("GET /jobs/1/events", "", "200 event: problem.*overloaded", "Last-Event-ID: 0")
	g.expect("POST /tasks/a?wait=1m", "", "202.*warning.*--max-followers")
	g.expect("GET /jobs/1", "", "429.*--max-logins", basicLogin("third", ""))
	g.must(follower.Close())
	g.awaitMetric("followers 0")
	g.expect("GET /jobs/1", "", "200", basicLogin("third", ""))
	g.awaitMetric("logins 2")

	quiet := g.follow("GET /jobs/1/events")
	const stalled = "Content-Length: 2\r\n\r\n1"
	first, second, noHeaders := g.sendRaw("POST /tasks/a", stalled), g.sendRaw("POST /tasks/a", stalled), g.sendRaw("POST /tasks/a", "")
	g.awaitMetric("requests_in_progress 2")
	g.readUntil(g.sendRaw("POST /tasks/a", stalled))("--max-requests")
	g.expect("GET /healthz", "", "200")
	g.readUntil(first)("too_slow")
	g.readUntil(second)("too_slow")
	g.readUntil(noHeaders)("\nEOF")
	quiet(":\n")
	g.awaitMetric("requests_in_progress 0")
	g.expect("POST /tasks/a", "", `202 {"seq":3,`)
	g.expect("DELETE /jobs/1", "", "200")
	quiet("cancelled")
}

func (g gatewayTest) checkPeakMemory(phase string) {
	g.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", g.child.PID()))
	g.must(err)
	if found := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status); found != nil {
		kibibytes, _ := strconv.Atoi(string(found[1]))
		g.t.Logf("%s: at most %d MiB", phase, kibibytes>>10)
		if kibibytes > 512<<10 {
			g.t.Error("that is more than 512 MiB")
		}
	}
}

func TestHTTPMemoryWithManyFollowers(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	g.expect("POST /tasks/chat", "", "202")
	job, link := shop.take("workers", "chat", ""), signRequest("GET /jobs/1/events?topics=token")
	streams := make([]func(string) string, sized(20, 5000))
	for i := range streams {
		streams[i] = g.follow(link)
	}
	for at, value := range append(slices.Repeat([]string{"small"}, 10), strings.Repeat("a", 60_000)) {
		shop.send(job, "+WPI", "", outputHeader(fmt.Sprintf(`{"at":%d,"lines":[{"topic":"token","value":"%s %[1]d"}]}`, at, value))...)
		for _, read := range streams {
			if text := read(fmt.Sprintf(` %d"`, at)); strings.Count(text, "data:") != 1 {
				t.Fatalf("line %d came as %.500s", at, text)
			}
		}
		if at >= 9 {
			g.checkPeakMemory(fmt.Sprintf("%d followers of values of %d bytes", len(streams), len(value)))
		}
	}
}

func TestHTTPMemoryWhenFollowersCatchUpTogether(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	g.expect("POST /tasks/chat", "", "202")
	const lines = 2000
	tokens := strings.Repeat(`,{"topic":"token","value":"word"}`, lines)[1:]
	shop.send(shop.take("workers", "chat", ""), "+ACK", "", outputHeader(`{"lines":[`+tokens+`]}`)...)
	var followers sync.WaitGroup
	for range sized(4, 2000) {
		followers.Go(func() {
			got := "200 event: problem"
			for strings.HasPrefix(got, "200 event: problem") { // a browser also reconnects
				got = g.call("GET /jobs/1/events", "", "Last-Event-ID: 0")
			}
			if strings.Count(got, `"word"`) != lines {
				t.Errorf("a follower got %.300s", got)
			}
		})
	}
	followers.Wait()
	g.checkPeakMemory("catching up")
}

func TestHTTPMemoryWithStalledUploads(t *testing.T) {
	t.Parallel()
	g, _ := startShopGateway(t)
	unfinished := "Content-Length: 1000000\r\n\r\n" + strings.Repeat("a", sized(600_000, 999_999))
	uploads := make([]net.Conn, sized(70, 3000))
	for i := range uploads {
		uploads[i] = g.sendRaw("POST /tasks/a", unfinished)
	}
	g.expect("POST /tasks/a", "{}", `202 {"seq":1,`)
	g.expect(signRequest("POST /tasks/hook"), strings.Repeat("a", 1_000_000), `202 {"seq":2,`)
	for _, upload := range uploads {
		if got := g.readUntil(upload)(`"reason"`); !strings.Contains(got, "too_slow") && !strings.Contains(got, "overloaded") {
			t.Fatalf("an upload got %s", got)
		}
	}
	g.checkPeakMemory(fmt.Sprint(len(uploads), " uploads"))
	g.awaitMetric("requests_in_progress 0")
	g.expect("POST /tasks/a", strings.Repeat("a", 1_000_000), `202 {"seq":3,`)
}
