package objectstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// retryPeriod is how long a read is repeated after its first failure.
	retryPeriod = 3 * time.Minute
	retryPause  = time.Second
	// warnEvery is the least time between two warnings, because many reads fail together.
	warnEvery = 30 * time.Second
)

// A temporaryError is a failure of the network or the server, which can end without anybody's help.
type temporaryError struct{ error }

func (e temporaryError) Unwrap() error { return e.error }

func isTemporary(err error) bool { return errors.As(err, new(temporaryError)) }

// A RetryingStore repeats each read and each listing for a few minutes while the storage is unavailable.
type RetryingStore struct {
	Store
	// Warn reports a failure that the store is waiting out. Its calls never overlap.
	Warn func(error)

	mu     sync.Mutex
	warned time.Time
}

// Get implements Store.
func (s *RetryingStore) Get(ctx context.Context, key string) (data []byte, err error) {
	err = s.retry(ctx, func() error {
		data, err = s.Store.Get(ctx, key)
		return err
	})
	return data, err
}

// List implements Store.
func (s *RetryingStore) List(ctx context.Context, prefix string) (objects []Object, err error) {
	err = s.retry(ctx, func() error {
		objects, err = s.Store.List(ctx, prefix)
		return err
	})
	return objects, err
}

func (s *RetryingStore) retry(ctx context.Context, read func() error) error {
	err := read()
	for deadline := time.Now().Add(retryPeriod); isTemporary(err) && ctx.Err() == nil; err = read() {
		if !time.Now().Before(deadline) {
			return fmt.Errorf("%w; it has failed for %v, so check the storage and the network", err, retryPeriod)
		}
		s.warn(err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(retryPause):
		}
	}
	return err
}

func (s *RetryingStore) warn(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.warned) >= warnEvery {
		s.warned = time.Now()
		s.Warn(fmt.Errorf("%w; trying again for up to %v", err, retryPeriod))
	}
}
