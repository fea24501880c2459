package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

// versionsPerRequest is small enough for a slow server to reply within stallTimeout.
const versionsPerRequest = 200

// DeleteVersions implements Store. It sends nothing until a Delete has left a version.
func (b *bucket) DeleteVersions(ctx context.Context, prefix string, isExpired func(key string) bool) error {
	if !b.transport.versioned.Load() {
		return nil
	}
	sweep := &versionSweep{bucket: b}
	var key string
	var selected bool
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, WithVersions: true}
	for version := range b.client.Load().ListObjectsIter(ctx, b.name, options) {
		if version.Err != nil {
			return b.explainVersions(version.Err)
		}
		if version.Key != key { // the versions of a key are listed together, the newest first
			if len(sweep.data)+len(sweep.markers) >= versionsPerRequest {
				if err := sweep.flush(ctx); err != nil {
					return err
				}
			}
			key = version.Key
			selected = version.IsLatest && version.IsDeleteMarker && isExpired(strings.TrimPrefix(key, b.prefix))
		}
		if selected {
			sweep.add(version)
		}
	}
	if err := cmp.Or(sweep.flush(ctx), ctx.Err()); err != nil || sweep.kept == 0 {
		return err
	}
	return fmt.Errorf("%d versions of expired objects remain: %w", sweep.kept, sweep.reason)
}

// A versionSweep deletes versions in batches.
type versionSweep struct {
	bucket        *bucket
	data, markers []minio.ObjectInfo

	kept   int
	reason error // why the last of those was kept
}

func (s *versionSweep) add(version minio.ObjectInfo) {
	if version.IsDeleteMarker {
		s.markers = append(s.markers, version)
	} else {
		s.data = append(s.data, version)
	}
}

// flush deletes the batch. A delete marker goes only after its object's data, which would otherwise reappear.
func (s *versionSweep) flush(ctx context.Context) error {
	data, markers := s.data, s.markers
	s.data, s.markers = nil, nil
	kept, err := s.delete(ctx, data)
	if err == nil {
		_, err = s.delete(ctx, slices.DeleteFunc(markers, func(marker minio.ObjectInfo) bool { return kept[marker.Key] }))
	}
	return err
}

// delete returns the keys of the versions that the storage keeps.
func (s *versionSweep) delete(ctx context.Context, versions []minio.ObjectInfo) (map[string]bool, error) {
	b := s.bucket
	results, err := b.client.Load().RemoveObjectsWithIter(ctx, b.name, slices.Values(versions), minio.RemoveObjectsOptions{})
	if err != nil {
		return nil, err
	}
	kept := make(map[string]bool)
	for result := range results {
		if result.Err == nil {
			continue
		}
		err := b.explainVersions(result.Err)
		if !errors.Is(err, ErrKept) {
			return nil, err
		}
		kept[result.ObjectName] = true
		s.kept++
		s.reason = err
	}
	return kept, ctx.Err()
}

func (b *bucket) explainVersions(err error) error {
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	if (reply.Code != "AccessDenied" && reply.Code != "NotImplemented") || isLocked(reply) {
		return b.explain(err, "delete", "")
	}
	return fmt.Errorf("%w, because the bucket has versioning and their versions cannot be deleted (%s: %s); "+
		"allow s3:ListBucketVersions and s3:DeleteObjectVersion in the bucket %q",
		ErrKept, reply.Code, reply.Message, b.name)
}
