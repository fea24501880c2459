package objectstore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"
)

const mockURL = "http://storage.test"

// mockS3 serves one bucket, and the services that hand out credentials. Its connections are pipes, so no test opens a socket,
// and tests can use virtual time.
type mockS3 struct {
	mu      sync.Mutex
	objects map[string][]byte
	// fault sees each request first, and reports whether it has handled it.
	fault  func(http.ResponseWriter, *http.Request) bool
	keys   []string // the access key of each request of the bucket
	logins []string // the host of each request for credentials
	dialed []string
	down   bool

	accepted chan net.Conn
	closed   chan struct{}
}

// startMockS3 replaces all AWS_ variables, so that every source of credentials is a temporary file or the mock.
func startMockS3(t *testing.T) *mockS3 {
	m := &mockS3{objects: make(map[string][]byte), accepted: make(chan net.Conn), closed: make(chan struct{})}
	server := &http.Server{Handler: m}
	go func() { _ = server.Serve(m) }()
	t.Cleanup(func() { _ = server.Close() })
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", t.TempDir()+"/config")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir()+"/credentials")
	t.Setenv("AWS_ENDPOINT_URL", mockURL)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_REGION", "us-east-1")
	return m
}

func (m *mockS3) Accept() (net.Conn, error) {
	select {
	case conn := <-m.accepted:
		return conn, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *mockS3) Close() error { close(m.closed); return nil }

func (*mockS3) Addr() net.Addr { return new(net.TCPAddr) }

func (m *mockS3) dial(_ context.Context, _, address string) (net.Conn, error) {
	m.mu.Lock()
	m.dialed = append(m.dialed, address)
	down := m.down
	m.mu.Unlock()
	if down {
		return nil, fmt.Errorf("dial %s: connection refused", address)
	}
	client, server := net.Pipe()
	m.accepted <- server
	return client, nil
}

// RoundTrip serves the requests of the AWS SDK, whatever their host.
func (m *mockS3) RoundTrip(r *http.Request) (*http.Response, error) {
	reply := httptest.NewRecorder()
	m.ServeHTTP(reply, r)
	return reply.Result(), nil
}

// open returns a bucket that can reach nothing but the mock.
func (m *mockS3) open(t *testing.T) (*bucket, error) {
	transport := newTransport(m.dial)
	transport.Proxy = nil
	t.Cleanup(transport.CloseIdleConnections)
	return openBucket(t.Context(), "jobs/prod/", transport, config.WithHTTPClient(&http.Client{Transport: m}))
}

// startBucket returns a mock, and its bucket with static keys.
func startBucket(t *testing.T) (*mockS3, *bucket) {
	m := startMockS3(t)
	useKeys(t)
	b, err := m.open(t)
	must(t, err)
	return m, b
}

func (m *mockS3) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *mockS3) setFault(fault func(http.ResponseWriter, *http.Request) bool) {
	m.change(func() { m.fault = fault })
}

func (m *mockS3) failWith(status int, code string) {
	m.setFault(func(w http.ResponseWriter, r *http.Request) bool {
		reject(w, r, status, code, "the server's explanation")
		return true
	})
}

func reject(w http.ResponseWriter, r *http.Request, status int, code, message string) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
}

func (m *mockS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var fault func(http.ResponseWriter, *http.Request) bool
	m.change(func() { fault = m.fault })
	if fault != nil && fault(w, r) {
		return
	}
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
	}
	reply := httptest.NewRecorder()
	m.change(func() {
		if strings.HasPrefix(r.URL.Path, "/jobs/") {
			m.serveBucket(reply, r, body)
		} else {
			m.serveLogin(reply, r, string(body))
		}
	})
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	w.WriteHeader(reply.Code)
	_, _ = w.Write(reply.Body.Bytes())
}

// serveLogin names each access key after the call that has asked for it.
func (m *mockS3) serveLogin(w http.ResponseWriter, r *http.Request, body string) {
	m.logins = append(m.logins, cmp.Or(r.URL.Host, r.Host))
	expiry := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	if action, isSTS := strings.CutPrefix(strings.Split(body, "&")[0], "Action="); isSTS {
		_, _ = fmt.Fprintf(w, "<%sResponse><%[1]sResult><Credentials><AccessKeyId>%[1]s</AccessKeyId>"+
			"<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>"+
			"</Credentials></%[1]sResult></%[1]sResponse>", action, expiry)
		return
	}
	_, _ = fmt.Fprintf(w, `{"AccessKeyId":"container","SecretAccessKey":"s","Expiration":%q}`, expiry)
}

func (m *mockS3) serveBucket(w http.ResponseWriter, r *http.Request, body []byte) {
	_, credential, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	m.keys = append(m.keys, strings.Split(credential, "/")[0])
	key := strings.TrimPrefix(r.URL.Path, "/jobs/")
	switch data, exists := m.objects[key]; {
	case key == "":
		_, _ = fmt.Fprint(w, "<ListBucketResult>")
		for key, data := range m.objects {
			if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				_, _ = fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(data))
			}
		}
		_, _ = fmt.Fprint(w, "</ListBucketResult>")
	case r.Method == http.MethodPut:
		m.objects[key] = body
	case r.Method == http.MethodDelete:
		delete(m.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		reject(w, r, http.StatusNotFound, "NoSuchKey", "no")
	default:
		_, _ = w.Write(data)
	}
}

// distinct returns the different values of one of the mock's lists, in the order of their use.
func (m *mockS3) distinct(list *[]string) (joined string) {
	m.change(func() { joined = strings.Join(slices.Compact(slices.Clone(*list)), " ") })
	return joined
}

func setVariables(t *testing.T, assignments string) {
	for assignment := range strings.FieldsSeq(assignments) {
		name, value, _ := strings.Cut(assignment, "=")
		t.Setenv(name, value)
	}
}
