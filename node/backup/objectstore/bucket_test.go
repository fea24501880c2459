package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Each of these operations succeeds on a bucket that has the object "a".
var operations = map[string]func(ctx context.Context, s Store) error{
	"write": func(ctx context.Context, s Store) error { return s.Put(ctx, "a", make([]byte, 4<<20)) },
	"read": func(ctx context.Context, s Store) error {
		data, err := s.Get(ctx, "a")
		if err == nil && string(data) != "whole" {
			return errors.New("the object is incomplete")
		}
		return err
	},
	"list": func(ctx context.Context, s Store) error {
		objects, err := s.List(ctx, "")
		if err == nil && len(objects) != 1 {
			return errors.New("the listing is incomplete")
		}
		return err
	},
	"delete": func(ctx context.Context, s Store) error { return s.Delete(ctx, "a") },
}

// breakHalfway stops in the middle of an upload or a reply, until resume returns. It then closes the connection.
func breakHalfway(w http.ResponseWriter, r *http.Request, resume func()) {
	if r.Method == http.MethodPut {
		_, _ = io.CopyN(io.Discard, r.Body, r.ContentLength/2)
	} else {
		w.Header().Set("Content-Length", "100")
		_, _ = io.WriteString(w, "<List")
		_ = http.NewResponseController(w).Flush()
	}
	resume()
	panic(http.ErrAbortHandler)
}

func TestABrokenTransferIsRepeatedOnANewConnection(t *testing.T) {
	for name, operation := range operations {
		for _, stalls := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				mock, b := startBucket(t)
				mock.objects["prod/a"] = []byte("whole")
				var broken atomic.Bool
				mock.setFault(func(w http.ResponseWriter, r *http.Request) bool {
					if !broken.Swap(true) {
						breakHalfway(w, r, func() {
							if stalls {
								<-t.Context().Done()
							}
						})
					}
					return false
				})
				began := time.Now()
				must(t, operation(t.Context(), b))
				if took := time.Since(began); (took >= stallTimeout) != stalls || took > stallTimeout+time.Second {
					t.Errorf("%s took %v; stalled: %v", name, took, stalls)
				}
			})
		}
	}
}

func TestAStorageThatAlwaysStallsFailsEachOperation(t *testing.T) {
	for name, operation := range operations {
		synctest.Test(t, func(t *testing.T) {
			mock, b := startBucket(t)
			mock.setFault(func(w http.ResponseWriter, r *http.Request) bool {
				breakHalfway(w, r, func() { <-t.Context().Done() })
				return true
			})
			began := time.Now()
			wantError(t, operation(t.Context(), b), "has moved no data for 15s")
			if took := time.Since(began); took > (maxTries+1)*stallTimeout {
				t.Errorf("%s took %v", name, took)
			}
		})
	}
}

func TestASlowTransferContinuesUpToItsLimit(t *testing.T) {
	const pause, piece = stallTimeout - time.Second, 64 << 10
	within := int(requestTimeout / pause)
	for pieces, succeeds := range map[int]bool{within: true, within + 2: false} {
		synctest.Test(t, func(t *testing.T) {
			mock, b := startBucket(t)
			data := make([]byte, pieces*piece)
			mock.setFault(func(w http.ResponseWriter, r *http.Request) bool {
				w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
				for range pieces {
					<-time.After(pause)
					_, _ = io.CopyN(io.Discard, r.Body, piece)
					if r.Method == http.MethodGet {
						_, _ = w.Write(data[:piece])
					}
				}
				return true
			})
			errPut := b.Put(t.Context(), "a", data)
			got, errGet := b.Get(t.Context(), "a")
			if (errPut == nil) != succeeds || bytes.Equal(got, data) != succeeds {
				t.Errorf("%d pieces: %v, %v", pieces, errPut, errGet)
			}
			<-time.After(requestTimeout) // the handlers end
		})
	}
}

func TestARetryingStoreOutlastsAnOutageOfAFewMinutes(t *testing.T) {
	outages := map[string]func(*mockS3){
		"connection refused": func(m *mockS3) { m.change(func() { m.down = true }) },
		"SlowDown":           func(m *mockS3) { m.failWith(http.StatusServiceUnavailable, "SlowDown") },
	}
	for cause, begin := range outages {
		for _, name := range []string{"read", "list"} {
			for length, succeeds := range map[time.Duration]bool{retryPeriod: true, retryPeriod + 15*time.Second: false} {
				synctest.Test(t, func(t *testing.T) {
					mock, b := startBucket(t)
					mock.objects["prod/a"] = []byte("whole")
					begin(mock)
					end := time.AfterFunc(length, func() { mock.change(func() { mock.down, mock.fault = false, nil }) })
					defer end.Stop()
					warnings := 0
					err := operations[name](t.Context(), &RetryingStore{Store: b, Warn: func(err error) {
						wantError(t, err, cause)
						warnings++
					}})
					if (err == nil) != succeeds || warnings != int(retryPeriod/warnEvery) {
						t.Errorf("%s during %v of %s: %d warnings, and %v", name, length, cause, warnings, err)
					}
				})
			}
		}
	}
}

func TestARetryingStoreReturnsLastingErrorsAtOnce(t *testing.T) {
	mock, b := startBucket(t)
	store := &RetryingStore{Store: b, Warn: func(err error) { t.Fatal(err) }}
	wantError(t, operations["read"](t.Context(), store), "is missing")
	mock.failWith(http.StatusForbidden, "AccessDenied")
	wantError(t, operations["list"](t.Context(), store), "denies access")
}

func TestABucketFollowsItsRegion(t *testing.T) {
	for name, operation := range operations {
		for status, code := range map[int]string{301: "PermanentRedirect", 400: "AuthorizationHeaderMalformed"} {
			mock, b := startBucket(t)
			mock.objects["prod/a"] = []byte("whole")
			var redirects atomic.Int32
			mock.setFault(func(w http.ResponseWriter, r *http.Request) bool {
				if strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/") {
					return false
				}
				redirects.Add(1)
				w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
				reject(w, r, status, code, "wrong region")
				return true
			})
			if err := errors.Join(operation(t.Context(), b), operation(t.Context(), b)); err != nil || redirects.Load() != 1 {
				t.Errorf("%s after %d replies with %s: %v", name, redirects.Load(), code, err)
			}
		}
	}
}

func TestAmazonsDualStackHostIsUsedOnlyOnRequest(t *testing.T) {
	const plain, dual = "jobs.s3.eu-west-1.amazonaws.com", "jobs.s3.dualstack.eu-west-1.amazonaws.com"
	for variables, want := range map[string]string{
		"": plain, "AWS_USE_DUALSTACK_ENDPOINT=true": dual, "AWS_ENDPOINT_URL=https://s3.dualstack.eu-west-1.amazonaws.com": dual,
	} {
		mock := startMockS3(t)
		useKeys(t)
		setVariables(t, "AWS_ENDPOINT_URL= AWS_REGION=eu-west-1 "+variables)
		b, err := mock.open(t)
		must(t, err)
		address, err := b.client.Load().PresignedGetObject(t.Context(), "jobs", "a", time.Minute, nil) // it sends nothing
		must(t, err)
		if address.Host != want {
			t.Errorf("with %q, requests go to %s", variables, address.Host)
		}
	}
}

func TestOnlyALockCountsAsAKeptObject(t *testing.T) {
	mock, b := startBucket(t)
	for message, isKept := range map[string]bool{
		"Access Denied because object protected by object lock.": true,
		"Object is WORM protected and cannot be overwritten":     true,
		"Object is subject to bucket's retention policy":         true,
		"Access Denied":          false,
		"The account is blocked": false,
	} {
		mock.setFault(func(w http.ResponseWriter, r *http.Request) bool {
			reject(w, r, http.StatusForbidden, "AccessDenied", message)
			return true
		})
		err := b.Delete(t.Context(), "a")
		wantError(t, err, message)
		if errors.Is(err, ErrKept) != isKept || errors.Is(err, ErrSetup) == isKept {
			t.Errorf("%q gives %v", message, err)
		}
	}
}

func TestVersionsAreListedOnlyInABucketThatHasThem(t *testing.T) {
	mock, b := startBucket(t)
	for _, marker := range []string{"", "true"} {
		mock.setFault(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodDelete {
				w.Header().Set("X-Amz-Delete-Marker", marker)
				w.WriteHeader(http.StatusNoContent)
			} else {
				reject(w, r, http.StatusForbidden, "AccessDenied", "Access Denied")
			}
			return true
		})
		must(t, b.Delete(t.Context(), "a"))
		err := b.DeleteVersions(t.Context(), "", func(string) bool { return true })
		if marker == "" {
			must(t, err)
		} else if wantError(t, err, "allow s3:ListBucketVersions and s3:DeleteObjectVersion"); !errors.Is(err, ErrKept) {
			t.Errorf("a missing permission gives %v", err)
		}
	}
}

func TestVersionsWithoutDeleteMarkersAreReported(t *testing.T) {
	mock, b := startBucket(t)
	for status, want := range map[string]string{"Enabled": "lifecycle rule", "Suspended": "", "": "storage.buckets.get"} {
		mock.setFault(func(w http.ResponseWriter, r *http.Request) bool {
			w.Header().Set("X-Guploader-Uploadid", "1")
			switch {
			case r.Method == http.MethodDelete:
				w.WriteHeader(http.StatusNoContent)
			case r.URL.Query().Has("versioning") && status != "":
				_, _ = w.Write([]byte("<VersioningConfiguration><Status>" + status + "</Status></VersioningConfiguration>"))
			default:
				reject(w, r, http.StatusForbidden, "AccessDenied", "Access Denied")
			}
			return true
		})
		must(t, b.Delete(t.Context(), "a"))
		err := b.DeleteVersions(t.Context(), "", func(string) bool { return true })
		if want == "" {
			must(t, err)
		} else if wantError(t, err, want); !errors.Is(err, ErrKept) {
			t.Errorf("versioning %q gives %v", status, err)
		}
	}
}
