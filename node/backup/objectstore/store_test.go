package objectstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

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
	for _, store := range []Store{b, newDirectory(t.TempDir())} {
		for _, key := range []string{"a/v1/one", "a/v1/two", "ab/v1/three"} {
			must(t, store.Put(t.Context(), key, []byte(key)))
		}
		must(t, errors.Join(store.Delete(t.Context(), "a/v1/two"), store.Delete(t.Context(), "a/v1/two")))
		one, three := Object{Key: "a/v1/one", Size: 8}, Object{Key: "ab/v1/three", Size: 11}
		for prefix, want := range map[string][]Object{"": {one, three}, "a/": {one}, "a/v1/o": {one}, "none/": nil} {
			got, err := store.List(t.Context(), prefix)
			slices.SortFunc(got, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
			if err != nil || !slices.EqualFunc(got, want, func(a, b Object) bool { return a.Key == b.Key && a.Size == b.Size }) {
				t.Errorf("%T lists %v in %q: %v", store, got, prefix, err)
			}
		}
		if data, err := store.Get(t.Context(), "a/v1/one"); err != nil || string(data) != "a/v1/one" {
			t.Errorf("%T reads %q: %v", store, data, err)
		}
		if _, err := store.Get(t.Context(), "a/v1/two"); !errors.Is(err, ErrMissing) {
			t.Errorf("%T reads a deleted object: %v", store, err)
		}
		stampAfter := func(contents string) string {
			must(t, store.Put(t.Context(), "a/v1/one", []byte(contents)))
			objects, err := store.List(t.Context(), "a/")
			must(t, err)
			return objects[0].Stamp
		}
		if stamp := stampAfter("old"); stamp == stampAfter("newer") {
			t.Errorf("%T keeps the stamp %q of an overwritten object", store, stamp)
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
		{403, "AccessDenied", "denies access (AccessDenied: the server's explanation)", true},
		{403, "InvalidObjectState", "in cold storage (InvalidObjectState: the server's explanation)", true},
		{400, "KMS.DisabledException", "(KMS.DisabledException: the server's explanation)", false},
		{404, "NoSuchBucket", `"jobs" does not exist`, true},
		{403, "RequestTimeTooSkewed", "correct the clock", false},
		{403, "QuotaExceeded", "is full", false},
		{400, "XMinioAdminBucketQuotaExceeded", "is full", false},
		{507, "XMinioStorageFull", "is full", false},
	} {
		mock.failWith(c.status, c.code)
		_, errList := b.List(t.Context(), "")
		for _, err := range []error{errList, b.Put(t.Context(), "a", []byte("a"))} {
			wantError(t, err, c.text)
			if errors.Is(err, ErrSetup) != c.isSetup {
				t.Errorf("%s: %v", c.code, err)
			}
		}
	}
	mock.failWith(500, "InternalError")
	wantError(t, b.Put(t.Context(), "a", []byte("a")), "check its free space")
	t.Setenv("AWS_ENDPOINT_URL", mockURL+"/path")
	_, err = mock.open(t)
	wantError(t, err, "AWS_ENDPOINT_URL must have the form")
}

func TestADirectoryMustExistAndLosesItsAbandonedFiles(t *testing.T) {
	t.Parallel()
	root := filepath.Join(t.TempDir(), "archive")
	wantError(t, newDirectory(root).Put(t.Context(), "a/b", nil), "create or mount")
	must(t, os.Mkdir(root, 0o700))
	old, fresh := filepath.Join(root, partialPrefix+"old"), filepath.Join(root, partialPrefix+"fresh")
	must(t, errors.Join(os.WriteFile(old, nil, 0o600), os.WriteFile(fresh, nil, 0o600)))
	must(t, os.Chtimes(old, time.Time{}, time.Now().Add(-abandonedAfter-time.Hour)))
	objects, err := newDirectory(root).List(t.Context(), "")
	left, _ := filepath.Glob(filepath.Join(root, "*"))
	if err != nil || len(objects) > 0 || !slices.Equal(left, []string{fresh}) {
		t.Errorf("listed %v and left %v: %v", objects, left, err)
	}
	wantError(t, explainFileError(&os.PathError{Err: syscall.ENOSPC}), "is full")
}
