package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

const (
	// stallTimeout is how long a connection may move no data. It also closes idle connections, so the retry of a stalled
	// request never gets a connection that broke at the same time.
	stallTimeout = 15 * time.Second
	// requestTimeout bounds one try of a request that keeps moving.
	requestTimeout  = 5 * time.Minute
	keptConnections = 32
)

var (
	errStalled     = fmt.Errorf("the connection has moved no data for %v", stallTimeout)
	errInterrupted = errors.New("the connection was closed before the end of the reply")
)

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// newTransport returns an HTTP/1 transport whose connections fail when they stall.
func newTransport(dial dialFunc) *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: keptConnections, DisableCompression: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, stallTimeout)
			defer cancel()
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &watchedConn{Conn: conn}, nil
		},
	}
}

// A watchedConn moves the deadline of both directions with each call, because an upload waits for its reply all the time.
type watchedConn struct {
	net.Conn
	stalled atomic.Bool
}

func (c *watchedConn) Read(p []byte) (int, error) { return c.transfer(c.Conn.Read, p) }

func (c *watchedConn) Write(p []byte) (int, error) { return c.transfer(c.Conn.Write, p) }

func (c *watchedConn) transfer(move func([]byte) (int, error), p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // it fails only on a closed connection, which move reports
	n, err := move(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.stalled.Store(true)
	}
	if err != nil && c.stalled.Load() { // the other direction may only see that the connection was closed
		err = errStalled
	}
	return n, err
}

// wholeReplies reads each reply to its end before it returns. minio-go repeats a request only if the round trip fails, so
// it then also repeats a download or a page of a listing that breaks halfway.
type wholeReplies struct {
	*http.Transport
	// versioned is set once a deletion has revealed that the bucket keeps versions. Asking would need another permission.
	versioned atomic.Bool
	// deleted is set by each deletion, and isGoogle by a reply of Google Cloud Storage to one.
	deleted, isGoogle atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (t *wholeReplies) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(request.Context(), requestTimeout)
	defer cancel()
	reply, err := t.Transport.RoundTrip(request.WithContext(ctx))
	var body []byte
	if err == nil {
		body, err = io.ReadAll(reply.Body)
		err = errors.Join(err, reply.Body.Close())
	}
	switch {
	case errors.Is(err, errStalled):
		return nil, errStalled
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errInterrupted
	case err != nil:
		return nil, err
	}
	if request.Method == http.MethodDelete {
		t.noteDeletion(reply.Header)
	}
	reply.Body = io.NopCloser(bytes.NewReader(body))
	return reply, nil
}

func (t *wholeReplies) noteDeletion(reply http.Header) {
	t.deleted.Store(true)
	t.isGoogle.Store(reply.Get("X-Guploader-Uploadid") != "")
	if reply.Get("X-Amz-Delete-Marker") == "true" {
		t.versioned.Store(true)
	}
}
