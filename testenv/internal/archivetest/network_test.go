package archivetest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
)

// interpose puts a proxy between the commands and the server. If breaks is true for a request, its connection is closed.
func (s *site) interpose(breaks func(http.ResponseWriter, *http.Request) bool) {
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.address})
	forward.ErrorLog = zap.NewStdLog(zap.NewNop())
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if breaks(w, r) {
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	s.tb.Cleanup(proxy.Close)
	s.address = proxy.Listener.Addr().String()
}

func sendHalfAReply(w http.ResponseWriter) {
	w.Header().Set("Content-Length", "10")
	_, _ = io.WriteString(w, "<List")
	_ = http.NewResponseController(w).Flush()
}

func TestTheArchiverOutlastsAStalledListingAndAStalledUpload(t *testing.T) {
	s := newMinioSite(t)
	var listing, upload atomic.Bool
	s.interpose(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.Method == http.MethodGet && !listing.Swap(true):
			sendHalfAReply(w)
		case r.Method == http.MethodPut && !upload.Swap(true):
		default:
			return false
		}
		<-t.Context().Done()
		return true
	})
	began := time.Now()
	s.startArchiver(s.cluster)
	s.checkHealthy()
	if took := time.Since(began); !listing.Load() || !upload.Load() || took > 2*time.Minute {
		t.Errorf("the archive took %v; the listing has stalled: %v, and the upload: %v", took, listing.Load(), upload.Load())
	}
}

func TestAnExportOutlastsAnOutageOfTheStorage(t *testing.T) {
	s := newMinioSite(t)
	s.firstObjects()
	var outageEnd atomic.Pointer[time.Time]
	s.interpose(func(w http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/base/") && outageEnd.CompareAndSwap(nil, new(time.Now().Add(5*time.Second))) {
			sendHalfAReply(w)
		}
		end := outageEnd.Load()
		return end != nil && time.Now().Before(*end)
	})
	s.run("restore", s.export().File, "--verify-only")
	if outageEnd.Load() == nil {
		t.Error("the export has read no base")
	}
}
