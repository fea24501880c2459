package objectstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// A Store holds objects, which appear whole or not at all. Keys are paths with slashes. It is safe for concurrent use.
type Store interface {
	// Put returns once the object is durable.
	Put(ctx context.Context, key string, data []byte) error
	// Get returns an error that wraps ErrMissing if there is no such object.
	Get(ctx context.Context, key string) ([]byte, error)
	// List returns the objects whose keys have a prefix, in any order.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Delete succeeds if there is no such object. It returns an error that wraps ErrKept if the object is locked.
	Delete(ctx context.Context, key string) error
	// DeleteVersions deletes the versions that a bucket has kept of the deleted objects that have a prefix and are expired.
	// It continues past the versions that it may not delete, and then returns an error that wraps ErrKept.
	DeleteVersions(ctx context.Context, prefix string, isExpired func(key string) bool) error
	Close()
}

// An Object is an element of a listing.
type Object struct {
	Key  string
	Size int64
	// Stamp changes when the object is overwritten with other contents. In a bucket, it is the ETag, if there is one.
	Stamp string
}

func stampOf(size int64, modified time.Time) string { return fmt.Sprint(size, modified.UnixNano()) }

var (
	// ErrMissing reports that an object does not exist.
	ErrMissing = errors.New("is missing")
	// ErrSetup marks the failures that last until somebody corrects the place or the credentials.
	ErrSetup = errors.New("cannot use the archive")
	// ErrKept reports that a lock or a missing permission keeps expired data in the storage. The archive itself is healthy.
	ErrKept = errors.New("the storage keeps expired objects")

	errFull = errors.New("the storage is full or over its quota; add space, or restart the archiver with a shorter --keep")
)

// Open opens an existing directory, or s3://BUCKET/FOLDER with the settings of the AWS_ variables. It sends no request.
//
//nolint:ireturn // the place decides the type
func Open(ctx context.Context, place string) (Store, error) {
	if location, ok := strings.CutPrefix(place, "s3://"); ok {
		return openBucket(ctx, location, newTransport(new(net.Dialer).DialContext))
	}
	if place == "" || strings.Contains(place, "://") {
		return nil, fmt.Errorf("%w: give a directory or s3://BUCKET/FOLDER, and set AWS_ENDPOINT_URL for a server "+
			"other than Amazon's", ErrSetup)
	}
	d := newDirectory(place)
	return d, d.checkRoot()
}
