package gateway

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

type metrics struct {
	registry  *prometheus.Registry
	replies   *prometheus.CounterVec
	durations *prometheus.HistogramVec

	linkRejections, expiringLinks *prometheus.CounterVec
}

func newMetrics(g *gateway) metrics {
	registry := prometheus.NewRegistry()
	factory := promauto.With(registry)
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_http_requests_in_progress", Help: "Requests that count against --max-requests.",
	}, func() float64 { return float64(g.requests.Used()) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_http_followers", Help: "Event streams and waits, which count against --max-followers.",
	}, func() float64 { return float64(g.followers.Used()) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_http_logins", Help: "NATS connections, which count against --max-logins.",
	}, func() float64 { return float64(g.pool.Size()) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_http_connections", Help: "Open HTTP connections.",
	}, func() float64 { return float64(g.connections.Load()) })
	m := metrics{
		registry: registry,
		replies: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "holdfast_http_requests_total",
			Help: "Finished requests. A stream that ends with a problem has its status, and 499 means that the caller left.",
		}, []string{"route", "status"}),
		durations: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "holdfast_http_request_duration_seconds", Help: "Duration of requests, except event streams and waits.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 15),
		}, []string{"route"}),
		linkRejections: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "holdfast_http_link_rejections_total",
			Help: "Requests of correctly signed links that failed permanently, such as for an expired link or a bad body.",
		}, []string{"route"}),
		expiringLinks: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "holdfast_http_expiring_link_requests_total", Help: "Requests of long-lived links that will soon expire.",
		}, []string{"route"}),
	}
	// An alert sees the first increase only if the series has begun at zero.
	m.linkRejections.WithLabelValues("enqueue")
	m.expiringLinks.WithLabelValues("enqueue")
	return m
}

// startMonitor serves --metrics-listen, and sends the error that ends it to failed.
func (g *gateway) startMonitor(ctx context.Context, failed chan<- error) (*http.Server, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", g.config.MetricsListen)
	if err != nil {
		return nil, fmt.Errorf("--metrics-listen: %w", err)
	}
	registry := g.metrics.registry
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.Handle("/healthz", g)
	mux.Handle("/readyz", g)
	server := g.newServer(mux)
	go func() { failed <- server.Serve(listener) }()
	g.log.printf("Metrics are at http://%s/metrics", listener.Addr().String())
	return server, nil
}

func (x *exchange) serveHealth(context.Context) error {
	x.replyJSON(http.StatusOK, map[string]bool{"ok": true})
	return nil
}

func (x *exchange) serveReadiness(ctx context.Context) error {
	if x.draining.Err() != nil {
		return unavailable("the gateway is shutting down")
	}
	if !x.pool.Ready() {
		return unavailable("NATS is not reachable")
	}
	return x.serveHealth(ctx)
}

const logInterval, maxLogKinds = 10 * time.Second, 1024

// A logger prints each kind of line at most once in logInterval. No line has a request's query or credentials.
type logger struct {
	out io.Writer

	mu      sync.Mutex
	printed map[string]time.Time // by kind
}

func (l *logger) printf(format string, args ...any) {
	l.printEvery(logInterval, format, format, args...)
}

func (l *logger) printEvery(interval time.Duration, kind, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.printed) > maxLogKinds {
		clear(l.printed)
	}
	if now := time.Now(); now.Sub(l.printed[kind]) >= interval {
		l.printed[kind] = now
		natsclient.Line(l.out, format, args...)
	}
}

// Write takes the log of net/http.
func (l *logger) Write(line []byte) (int, error) {
	l.printf("%s", strings.TrimSpace(string(line)))
	return len(line), nil
}
