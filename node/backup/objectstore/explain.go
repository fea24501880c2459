package objectstore

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

// S3 has no error code for a locked object. These are the words of Amazon, MinIO, Google and Cloudflare.
var lockWords = regexp.MustCompile(`(?i)object ?lock|\blocked\b|\bworm\b|retention|\bhold\b`)

func isLocked(reply minio.ErrorResponse) bool {
	return lockWords.MatchString(reply.Code + " " + reply.Message)
}

func isFull(reply minio.ErrorResponse) bool {
	return reply.StatusCode == http.StatusInsufficientStorage || strings.Contains(reply.Code, "Quota") ||
		strings.Contains(reply.Code, "StorageFull") || strings.Contains(reply.Message, "no space left")
}

// explain turns an error of minio-go into one with a cause and a remedy. The errors of writes omit the key, so that the
// archiver recognizes a failure that it has already logged.
func (b *bucket) explain(err error, action, key string) error {
	if err == nil || errors.Is(err, ErrSetup) || isTemporary(err) {
		return err
	}
	host := b.client.Load().EndpointURL().Host
	if request, ok := errors.AsType[*url.Error](err); ok {
		return explainConnection(request.Err, host)
	}
	reply, ok := errors.AsType[minio.ErrorResponse](err)
	switch {
	case !ok:
		return fmt.Errorf("the storage cannot %s objects: %w", action, err)
	case reply.Code == "NoSuchKey":
		return fmt.Errorf("the object %s %w", key, ErrMissing)
	case reply.Code == "NoSuchBucket":
		return fmt.Errorf("%w: the bucket %q does not exist at %s; create it, or check AWS_ENDPOINT_URL",
			ErrSetup, b.name, host)
	case reply.Code == "InvalidObjectState":
		return fmt.Errorf("%w: the object %s is in cold storage (%s: %s); restore the archive's objects, and remove the "+
			"lifecycle rule that moves them", ErrSetup, key, reply.Code, reply.Message)
	case action == "write":
		reply.Message = strings.ReplaceAll(reply.Message, b.prefix+key, b.prefix+"...")
	}
	return b.explainReply(reply, action)
}

func explainConnection(err error, host string) error {
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: no secure connection to %s: %w; check AWS_ENDPOINT_URL and AWS_CA_BUNDLE",
			ErrSetup, host, err)
	}
	return temporaryError{fmt.Errorf("no reply from the storage at %s: %w", host, err)}
}

func (b *bucket) explainReply(reply minio.ErrorResponse, action string) error {
	code, status := reply.Code, reply.StatusCode
	cause := code + ": " + reply.Message
	switch {
	case isFull(reply):
		return fmt.Errorf("%w (%s)", errFull, cause)
	case action == "delete" && isLocked(reply):
		return fmt.Errorf("%w until their lock ends (%s); make the bucket's retention no longer than --keep", ErrKept, cause)
	case code == "RequestTimeTooSkewed":
		return errors.New("the storage rejects requests, because its clock and this machine's differ; correct the clock")
	case code == "AuthorizationHeaderMalformed", code == "PermanentRedirect":
		return fmt.Errorf("%w: the storage rejects the region (%s); check AWS_REGION and AWS_ENDPOINT_URL", ErrSetup, cause)
	case status == http.StatusUnauthorized,
		slices.Contains([]string{"InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken"}, code):
		return fmt.Errorf("%w: the storage rejects the credentials (%s); check the access key and its secret",
			ErrSetup, cause)
	case status == http.StatusForbidden:
		return fmt.Errorf("%w: the storage denies access (%s); check that the credentials may %s objects in the bucket %q, "+
			"and may use its encryption key", ErrSetup, cause, action, b.name)
	case code == "InternalError" && action == "write": // all that some servers say about a full disk
		return fmt.Errorf("the storage cannot write objects (%s); check its free space and its log", cause)
	}
	err := fmt.Errorf("the storage cannot %s objects (%s)", action, cause)
	if status >= http.StatusInternalServerError || status == http.StatusTooManyRequests ||
		status == http.StatusRequestTimeout {
		return temporaryError{err}
	}
	return err
}
