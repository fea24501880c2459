package main

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"
)

// endJobWithOutput runs a job whose output has lines of 4 kB.
func endJobWithOutput(g gatewayTest, shop shopClient, lines int) {
	g.t.Helper()
	g.expect("POST /tasks/chat", "", "202")
	job := shop.take("workers", "chat", "")
	const batch = 10
	text := strings.Repeat(fmt.Sprintf(`,{"topic":"token","value":%q}`, strings.Repeat("a", 4000)), batch)[1:]
	for at := 0; at < lines; at += batch {
		shop.send(job, "+WPI", "", outputHeader(fmt.Sprintf(`{"at":%d,"lines":[%s]}`, at, text))...)
	}
	shop.send(job, "+ACK", "")
}

// openUnread sends a request with Ethernet's segment size. With that of loopback, the kernel would buffer ten pages.
func (g gatewayTest) openUnread(request string) net.Conn {
	g.t.Helper()
	dialer := net.Dialer{Control: func(_, _ string, conn syscall.RawConn) error {
		return conn.Control(func(fd uintptr) {
			g.must(syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1460))
		})
	}}
	conn, err := dialer.Dial("tcp", strings.TrimPrefix(g.base, "http://"))
	g.must(err)
	g.t.Cleanup(func() { conn.Close() })
	method, path := splitRequest(request)
	_, err = fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: localhost\r\n\r\n", method, path)
	g.must(err)
	return conn
}

// The package fairshare tests the order of service. This test only logs the time, which a soak measures at full size.
func TestHTTPServesAReaderBesideUnreadStreams(t *testing.T) {
	for name, links := range map[string]int{"one link": 1, "many links": 1000} {
		t.Run(name, func(t *testing.T) {
			g, shop := startShopGateway(t)
			endJobWithOutput(g, shop, 1000)
			endJobWithOutput(g, shop, 250)
			issued, streams := time.Now(), sized(80, 1000) // the memory for replies holds about 64 pages
			var last net.Conn
			for i := range streams {
				life := time.Hour + time.Duration(i%links)*time.Second
				last = g.openUnread(signRequestWith(linkSecret, "GET /jobs/1/events?topics=token", issued, life))
			}
			g.readUntil(last)("200 OK") // the reader comes after the crowd
			var longest time.Duration
			for range sized(3, 100) {
				began := time.Now()
				got := g.call(signRequest("GET /jobs/2/events?topics=token"), "")
				longest = max(longest, time.Since(began))
				if strings.Count(got, `"token"`) != 250 || !strings.Contains(got, "event: end") {
					t.Fatalf("the reader got %.300s", got)
				}
			}
			t.Logf("beside %d unread streams, reading 1 MB took at most %v", streams, longest)
			g.checkPeakMemory("unread streams")
		})
	}
}
