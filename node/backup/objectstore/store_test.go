package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// mockS3 serves one bucket on loopback. It is also the metadata service, with the role's key "role".
type mockS3 struct {
	url string

	mu            sync.Mutex
	objects       map[string][]byte
	status        int    // if set, every request of the bucket fails with it
	code          string // of that failure
	keys          []string
	metadataCalls int
}

// startMockS3 replaces all AWS_ variables, so that every source of credentials is a temporary file or the mock.
func startMockS3(t *testing.T) *mockS3 {
	m := &mockS3{objects: make(map[string][]byte)}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	m.url = server.URL
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_ENDPOINT_URL", m.url)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", m.url)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_REGION", "us-east-1")
	return m
}

// open returns a bucket that can connect to nothing but the mock.
func (m *mockS3) open(t *testing.T) (*bucket, error) {
	transport := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if "http://"+address != m.url {
			t.Errorf("a connection to %s was requested", address)
			return nil, errors.New("only the mock may be reached")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	return openBucket("jobs/prod/", transport)
}

func (m *mockS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if strings.HasPrefix(r.URL.Path, "/latest/") {
		m.metadataCalls++
		if strings.HasSuffix(r.URL.Path, "/archiver") {
			_, _ = fmt.Fprint(w, `{"Code":"Success","AccessKeyId":"role","SecretAccessKey":"s","Expiration":"2999-01-01T00:00:00Z"}`)
		} else {
			_, _ = fmt.Fprint(w, "archiver")
		}
		return
	}
	_, credential, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	m.keys = append(m.keys, strings.Split(credential, "/")[0])
	fail := func(status int, code string) {
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
	}
	key := strings.TrimPrefix(r.URL.Path, "/jobs/")
	switch data, exists := m.objects[key]; {
	case m.status != 0:
		fail(m.status, m.code)
	case key == "":
		_, _ = fmt.Fprint(w, "<ListBucketResult>")
		for key, data := range m.objects {
			if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				_, _ = fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(data))
			}
		}
		_, _ = fmt.Fprint(w, "</ListBucketResult>")
	case r.Method == http.MethodPut:
		m.objects[key], _ = io.ReadAll(r.Body)
	case r.Method == http.MethodDelete:
		delete(m.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		fail(http.StatusNotFound, "NoSuchKey")
	default:
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		_, _ = w.Write(data)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func useKeys(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "static")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
}

func TestStoresBehaveAlike(t *testing.T) {
	mock := startMockS3(t)
	useKeys(t)
	mock.objects["production/other"] = nil
	b, err := mock.open(t)
	must(t, err)
	for _, store := range []Store{b, directory(t.TempDir())} {
		for _, key := range []string{"a/v1/one", "a/v1/two", "ab/v1/three"} {
			must(t, store.Put(t.Context(), key, []byte(key)))
		}
		must(t, errors.Join(store.Delete(t.Context(), "a/v1/two"), store.Delete(t.Context(), "a/v1/two")))
		for prefix, want := range map[string][]Object{
			"": {{"a/v1/one", 8}, {"ab/v1/three", 11}}, "a/": {{"a/v1/one", 8}}, "a/v1/o": {{"a/v1/one", 8}}, "none/": nil,
		} {
			got, err := store.List(t.Context(), prefix)
			slices.SortFunc(got, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%T lists %v in %q: %v", store, got, prefix, err)
			}
		}
		if data, err := store.Get(t.Context(), "a/v1/one"); err != nil || string(data) != "a/v1/one" {
			t.Errorf("%T reads %q: %v", store, data, err)
		}
		if _, err := store.Get(t.Context(), "a/v1/two"); !errors.Is(err, ErrMissing) {
			t.Errorf("%T reads a deleted object: %v", store, err)
		}
	}
}

func TestErrorsOfABucketNameTheirCause(t *testing.T) {
	mock := startMockS3(t)
	useKeys(t)
	b, err := mock.open(t)
	must(t, err)
	for _, c := range []struct {
		status     int
		code, text string
		isSetup    bool
	}{
		{403, "SignatureDoesNotMatch", "rejects the credentials", true},
		{403, "InvalidAccessKeyId", "rejects the credentials", true},
		{404, "NoSuchBucket", `"jobs" does not exist`, true},
		{403, "RequestTimeTooSkewed", "correct the clock", false},
		{403, "QuotaExceeded", "is full", false},
		{400, "XMinioAdminBucketQuotaExceeded", "is full", false},
		{507, "XMinioStorageFull", "is full", false},
	} {
		mock.mu.Lock()
		mock.status, mock.code = c.status, c.code
		mock.mu.Unlock()
		_, errList := b.List(t.Context(), "")
		for _, err := range []error{errList, b.Put(t.Context(), "a", []byte("a"))} {
			wantError(t, err, c.text)
			if errors.Is(err, ErrSetup) != c.isSetup {
				t.Errorf("%s: %v", c.code, err)
			}
		}
	}
	mock.mu.Lock()
	mock.status, mock.code = 500, "InternalError"
	mock.mu.Unlock()
	wantError(t, b.Put(t.Context(), "a", []byte("a")), "check its free space")
	t.Setenv("AWS_ENDPOINT_URL", mock.url+"/path")
	_, err = mock.open(t)
	wantError(t, err, "AWS_ENDPOINT_URL must have the form")
}

func TestCredentialsComeFromOneSource(t *testing.T) {
	profiles := filepath.Join(t.TempDir(), "credentials")
	must(t, os.WriteFile(profiles, []byte("[ops]\naws_access_key_id = profile\naws_secret_access_key = s\n"), 0o600))
	const withRole = " AWS_EC2_METADATA_DISABLED="
	for _, c := range []struct{ variables, key, failure string }{
		{"AWS_ACCESS_KEY_ID=static AWS_SECRET_ACCESS_KEY=s AWS_PROFILE=ops" + withRole, "static", ""},
		{"AWS_PROFILE=ops" + withRole, "profile", ""},
		{withRole, "role", ""},
		{"AWS_ACCESS_KEY_ID=static" + withRole, "", "set both"},
		{"AWS_PROFILE=typo" + withRole, "", `the profile "typo"`},
		{"", "", "there are no credentials"},
	} {
		t.Run(c.key+c.failure, func(t *testing.T) {
			mock := startMockS3(t)
			t.Setenv("AWS_SHARED_CREDENTIALS_FILE", profiles)
			for variable := range strings.FieldsSeq(c.variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			b, err := mock.open(t)
			if c.failure != "" {
				wantError(t, err, c.failure)
			} else {
				must(t, err)
				must(t, b.Put(t.Context(), "a", []byte("a")))
			}
			mock.mu.Lock()
			defer mock.mu.Unlock()
			if strings.Join(mock.keys, "") != c.key || (mock.metadataCalls > 0) != (c.key == "role") {
				t.Errorf("the keys %q were used, after %d calls of the metadata service", mock.keys, mock.metadataCalls)
			}
		})
	}
}

func TestADirectoryMustExistAndLosesItsAbandonedFiles(t *testing.T) {
	t.Parallel()
	root := filepath.Join(t.TempDir(), "archive")
	wantError(t, directory(root).Put(t.Context(), "a/b", nil), "create or mount")
	must(t, os.Mkdir(root, 0o700))
	old, fresh := filepath.Join(root, partialPrefix+"old"), filepath.Join(root, partialPrefix+"fresh")
	must(t, errors.Join(os.WriteFile(old, nil, 0o600), os.WriteFile(fresh, nil, 0o600)))
	must(t, os.Chtimes(old, time.Time{}, time.Now().Add(-abandonedAfter-time.Hour)))
	objects, err := directory(root).List(t.Context(), "")
	left, _ := filepath.Glob(filepath.Join(root, "*"))
	if err != nil || len(objects) > 0 || !slices.Equal(left, []string{fresh}) {
		t.Errorf("listed %v and left %v: %v", objects, left, err)
	}
	wantError(t, explainFileError(&os.PathError{Err: syscall.ENOSPC}), "is full")
}
