package monitor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// BenchmarkJobQueues measures the handlers alone, with 10,000 job queues that another node leads.
func BenchmarkJobQueues(b *testing.B) {
	local := fakeLocal{}
	for i := range 10_000 {
		local[2] = append(local[2], fakeStream("A", fmt.Sprintf("Q%06d", i), 2))
	}
	s := fakeSource(local)
	for name, h := range map[string]http.Handler{"metrics": MetricsHandler(prometheus.NewRegistry(), s, 200_000), "jsz": fakeJsz(s)} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			r := httptest.NewRequest(http.MethodGet, "/?consumers=true&config=true", http.NoBody)
			r.Header.Set("Accept-Encoding", "gzip")
			for b.Loop() {
				w := httptest.NewRecorder()
				if h.ServeHTTP(w, r); w.Code != http.StatusOK {
					b.Fatal(w.Body)
				}
			}
		})
	}
}
