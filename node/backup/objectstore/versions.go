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

// DeleteVersions implements Store. It lists nothing until a Delete has left a delete marker.
func (b *bucket) DeleteVersions(ctx context.Context, prefix string, isExpired func(key string) bool) error {
	if !b.transport.versioned.Load() {
		return b.checkUnmarkedVersions(ctx)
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

// checkUnmarkedVersions returns ErrKept if the bucket may have kept the objects that were deleted since the last call.
// Google keeps versions without delete markers, and does not list them as S3 does. Elsewhere, a missing marker is proof
// enough if the bucket's settings cannot be read.
func (b *bucket) checkUnmarkedVersions(ctx context.Context) error {
	if !b.transport.deleted.Swap(false) {
		return nil
	}
	const remedy = "turn versioning off, or add a lifecycle rule that deletes noncurrent versions"
	versioning, err := b.client.Load().GetBucketVersioning(ctx, b.name)
	switch {
	case versioning.Enabled():
		return fmt.Errorf("%w, because the bucket %q has versioning that the archiver cannot clean up, so erased data "+
			"stays in old versions; %s", ErrKept, b.name, remedy)
	case err != nil && ctx.Err() == nil && b.transport.isGoogle.Load():
		return fmt.Errorf("%w if the bucket %q has versioning, which the archiver cannot find out (%w); "+
			"allow storage.buckets.get", ErrKept, b.name, err)
	}
	return ctx.Err()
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
