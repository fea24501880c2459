package archivetest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// minioRegion differs from the AWS_REGION of every command, so each of them must follow the server.
const minioRegion = "eu-west-1"

// A minioSite has a bucket with versioning and object lock, and a busy node.
type minioSite struct {
	*site
	admin   *minio.Client
	cluster *process.Cluster
}

func newMinioSite(t *testing.T) *minioSite {
	s := &minioSite{site: newSiteWithoutServer(t, "MINIO")}
	settings := []string{
		"MINIO_ROOT_USER=" + s.key, "MINIO_ROOT_PASSWORD=" + s.secret, "MINIO_SITE_REGION=" + minioRegion,
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off", "AWS_EC2_METADATA_DISABLED=true",
	}
	s.s3 = s.start("s3", settings, os.Getenv("MINIO"), "server", filepath.Join(s.dir, "s3"), "--address", s.address,
		"--certs-dir", filepath.Join(s.dir, "certs"), "--quiet")
	var err error
	s.admin, err = minio.New(s.address, &minio.Options{Creds: credentials.NewStaticV4(s.key, s.secret, ""), Region: minioRegion})
	must(t, err)
	poll.For(t, "the bucket", func() error {
		return s.admin.MakeBucket(t.Context(), "jobs", minio.MakeBucketOptions{Region: minioRegion, ObjectLocking: true})
	})
	s.cluster = s.startCluster(1)
	load := newClients(t, s.cluster.URLs(), new(ledger))
	load.declare(t, "A")
	load.produce("A", "p", false)
	load.work("A", 0)
	return s
}

// startPruning starts an archiver whose objects expire within seconds.
func (s *minioSite) startPruning() {
	s.startArchiver(s.cluster, "--interval", "200ms", "--base-every", "1s", "--keep", "2s")
	s.awaitArchived()
}

func (s *minioSite) list(withVersions bool) (objects []minio.ObjectInfo) {
	options := minio.ListObjectsOptions{Recursive: true, WithVersions: withVersions}
	for object := range s.admin.ListObjectsIter(s.tb.Context(), "jobs", options) {
		must(s.tb, object.Err)
		objects = append(objects, object)
	}
	return objects
}

// firstObjects archives for a moment without pruning, and returns what that has stored. The first of them is a base.
func (s *minioSite) firstObjects() []minio.ObjectInfo {
	s.startArchiver(s.cluster)
	s.awaitArchived()
	must(s.tb, s.archiver.Kill())
	objects := s.list(true)
	if len(objects) < 3 || !strings.Contains(objects[0].Key, "/base/") {
		s.tb.Fatalf("the archive begins with %v", objects)
	}
	return objects
}

// awaitRemaining waits until the listing has exactly so many entries for the keys of the objects.
func (s *minioSite) awaitRemaining(objects []minio.ObjectInfo, withVersions bool, want int) {
	s.tb.Helper()
	poll.For(s.tb, "the pruning", func() error {
		remaining := slices.DeleteFunc(s.list(withVersions), func(listed minio.ObjectInfo) bool {
			return !slices.ContainsFunc(objects, func(o minio.ObjectInfo) bool { return o.Key == listed.Key })
		})
		if len(remaining) != want {
			return fmt.Errorf("%d entries remain instead of %d:\n%s", len(remaining), want, s.archiver.Tail(3000))
		}
		return nil
	})
}

func (s *minioSite) awaitWarning(text string) {
	s.tb.Helper()
	poll.For(s.tb, "the warning", func() error {
		if log := s.archiver.Tail(4000); !strings.Contains(log, text) {
			return fmt.Errorf("the log lacks %q:\n%s", text, log)
		}
		return nil
	})
}

// checkHealthy checks that the archiver continues without a failure, and that its archive is whole.
func (s *minioSite) checkHealthy() {
	s.tb.Helper()
	s.awaitArchived()
	_, err := (&process.Node{Admin: s.archiverListen}).Get(s.tb.Context(), "/healthz")
	must(s.tb, err)
	must(s.tb, s.archiver.Kill())
	if log := s.archiver.Tail(1 << 20); strings.Contains(log, "cannot check") || strings.Contains(log, "a new chain") {
		s.tb.Errorf("the archiver has failed:\n%s", log)
	}
	s.run("restore", s.export().File, "--verify-only")
}

func TestExpiredVersionsAreDeletedUnlessTheyAreOnHold(t *testing.T) {
	s := newMinioSite(t)
	first := s.firstObjects()
	setHold := func(status minio.LegalHoldStatus) {
		must(t, s.admin.PutObjectLegalHold(t.Context(), "jobs", first[0].Key,
			minio.PutObjectLegalHoldOptions{VersionID: first[0].VersionID, Status: &status}))
	}
	setHold(minio.LegalHoldEnabled)
	s.startPruning()
	s.awaitRemaining(first, true, 2) // the base on hold, and its delete marker
	s.awaitWarning("1 versions of expired objects remain: the storage keeps expired objects until their lock ends")
	s.awaitRemaining(first, false, 0)
	setHold(minio.LegalHoldDisabled)
	s.awaitRemaining(first, true, 0)
	s.checkHealthy()
}

func TestALockLongerThanKeepLeavesTheArchiveHealthy(t *testing.T) {
	s := newMinioSite(t)
	must(t, s.admin.SetObjectLockConfig(t.Context(), "jobs", new(minio.Compliance), new(uint(1)), new(minio.Days)))
	first := s.firstObjects()
	s.startPruning()
	s.awaitRemaining(first, false, 0)
	s.awaitWarning("make the bucket's retention no longer than --keep")
	s.awaitRemaining(first, true, 2*len(first))
	s.checkHealthy()
}

func TestVersionsAreDeletedOnceTheirPermissionIsGiven(t *testing.T) {
	s := newMinioSite(t)
	first := s.firstObjects()
	admin := credentials.STSAssumeRoleOptions{AccessKey: s.key, SecretKey: s.secret, Location: minioRegion}
	allow := func(actions string) {
		admin.Policy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Resource":["arn:aws:s3:::*"],` +
			`"Action":["s3:ListBucket","s3:GetObject","s3:PutObject","s3:DeleteObject","s3:ListBucketVersions"]},` + actions + `]}`
		session, err := credentials.NewSTSAssumeRole("http://"+s.address, admin)
		must(t, err)
		value, err := session.GetWithContext(nil)
		must(t, err)
		s.key, s.secret, s.token = value.AccessKeyID, value.SecretAccessKey, value.SessionToken
	}
	allow(`{"Effect":"Deny","Resource":["arn:aws:s3:::*"],"Action":["s3:DeleteObjectVersion"]}`)
	s.startPruning()
	s.awaitRemaining(first, false, 0)
	s.awaitWarning("allow s3:ListBucketVersions and s3:DeleteObjectVersion")
	s.awaitRemaining(first, true, 2*len(first))
	s.checkHealthy()

	allow(`{"Effect":"Allow","Resource":["arn:aws:s3:::*"],"Action":["s3:DeleteObjectVersion"]}`)
	s.startPruning()
	s.awaitRemaining(first, true, 0)
	s.checkHealthy()
}

func TestTheArchiverExitsForAWrongLogin(t *testing.T) {
	s := newMinioSite(t)
	for key, text := range map[string]string{
		s.key + "\n": "AWS_ACCESS_KEY_ID has a line break",
		"unknown":    "The Access Key Id you provided does not exist",
	} {
		s.key = key
		_, state, err := s.try("archive", "run", place, "--admin", s.cluster.Nodes[0].Admin)
		if state.ExitCode() != 2 || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
}

func TestAnOverwrittenObjectIsNoticedWithinTwoMinutes(t *testing.T) {
	s := newMinioSite(t)
	s.startArchiver(s.cluster)
	s.awaitArchived()
	base := s.list(false)[0]
	zeros := bytes.NewReader(make([]byte, base.Size))
	_, err := s.admin.PutObject(t.Context(), "jobs", base.Key, zeros, base.Size, minio.PutObjectOptions{SendContentMd5: true})
	must(t, err)
	poll.Within(t, 2*time.Minute, "a new chain", func() bool { return strings.Contains(s.archiver.Tail(4000), "is corrupt") })
	s.awaitArchived()
	if status := s.run("archive", "status", place); !strings.Contains(status, "were lost") {
		t.Errorf("the status is %s", status)
	}
	s.run("restore", s.export().File, "--verify-only")
}
