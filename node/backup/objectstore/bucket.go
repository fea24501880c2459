package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

const (
	// replyTimeout bounds the wait for a connection or a reply, and requestTimeout a request with its data and its retries.
	replyTimeout    = 15 * time.Second
	requestTimeout  = 5 * time.Minute
	maxTries        = 4
	keptConnections = 32
)

// A bucket is a Store in a folder of an S3-compatible bucket.
type bucket struct {
	client    *minio.Client
	transport *http.Transport
	name      string
	prefix    string // empty, or ends with a slash
}

func newTransport() *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: replyTimeout}).DialContext,
		TLSHandshakeTimeout: replyTimeout, ResponseHeaderTimeout: replyTimeout,
		MaxIdleConnsPerHost: keptConnections, IdleConnTimeout: time.Minute, DisableCompression: true,
	}
}

func openBucket(location string, transport *http.Transport) (*bucket, error) {
	name, folder, _ := strings.Cut(location, "/")
	if err := s3utils.CheckValidBucketName(name); err != nil {
		return nil, fmt.Errorf("%w: %w; give s3://BUCKET/FOLDER", ErrSetup, err)
	}
	b := &bucket{transport: transport, name: name}
	folder = strings.Trim(folder, "/")
	if folder != "" {
		b.prefix = folder + "/"
	}
	endpoint, err := url.Parse(cmp.Or(customEndpoint(), "https://s3.amazonaws.com"))
	if err != nil || endpoint.Host == "" || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" ||
		(endpoint.Scheme != "http" && endpoint.Scheme != "https") {
		return nil, fmt.Errorf("%w: AWS_ENDPOINT_URL must have the form https://HOST:PORT", ErrSetup)
	}
	if file := os.Getenv("AWS_CA_BUNDLE"); file != "" {
		pem, err := smallfile.Read(file)
		transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
		if err != nil || !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%w: AWS_CA_BUNDLE: %w", ErrSetup, cmp.Or(err, errors.New("it holds no PEM certificate")))
		}
	}
	creds, err := findCredentials(transport)
	if err == nil {
		b.client, err = minio.New(endpoint.Host, &minio.Options{
			Creds: creds, Secure: endpoint.Scheme == "https", Transport: transport, MaxRetries: maxTries,
			Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		})
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSetup, err)
	}
	return b, nil
}

func customEndpoint() string {
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
}

// Put implements Store. The server verifies the data by its MD5 sum, which the signature covers.
func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := b.client.PutObject(ctx, b.name, b.prefix+key, bytes.NewReader(data), int64(len(data)),
		minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, DisableContentSha256: true})
	return b.explain(err, "write", key)
}

// Get implements Store.
func (b *bucket) Get(ctx context.Context, key string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+key, minio.GetObjectOptions{})
	if err != nil {
		return nil, b.explain(err, "read", key)
	}
	data, err := io.ReadAll(body)
	return data, b.explain(errors.Join(err, body.Close()), "read", key)
}

// List implements Store.
func (b *bucket) List(ctx context.Context, prefix string) (objects []Object, err error) {
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}
	for o := range b.client.ListObjectsIter(ctx, b.name, options) {
		if o.Err != nil {
			return nil, b.explain(o.Err, "list", prefix)
		}
		objects = append(objects, Object{strings.TrimPrefix(o.Key, b.prefix), o.Size})
	}
	return objects, ctx.Err() // a cancelled listing just ends
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := b.explain(b.client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{}), "delete", key)
	if errors.Is(err, ErrMissing) {
		return nil
	}
	return err
}

// Close implements Store.
func (b *bucket) Close() { b.transport.CloseIdleConnections() }

func (b *bucket) explain(err error, action, key string) error {
	if err == nil || errors.Is(err, ErrSetup) {
		return err
	}
	if request, ok := errors.AsType[*url.Error](err); ok { // its text has the key, so it differs each time
		return fmt.Errorf("no reply from the storage at %s: %w", b.client.EndpointURL().Host, request.Err)
	}
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	code := reply.Code
	switch {
	case code == "NoSuchKey":
		return fmt.Errorf("the object %s %w", key, ErrMissing)
	case code == "NoSuchBucket":
		return fmt.Errorf("%w: the bucket %q does not exist at %s; create it, or check AWS_ENDPOINT_URL",
			ErrSetup, b.name, b.client.EndpointURL().Host)
	case reply.StatusCode == http.StatusInsufficientStorage, strings.Contains(code, "Quota"),
		strings.Contains(code, "StorageFull"), strings.Contains(reply.Message, "no space left"):
		return fmt.Errorf("%w (%s)", errFull, code)
	case code == "RequestTimeTooSkewed":
		return errors.New("the storage rejects requests, because its clock and this machine's differ; correct the clock")
	case code == "AuthorizationHeaderMalformed", code == "PermanentRedirect":
		return fmt.Errorf("%w: %w (%s); check AWS_REGION", ErrSetup, err, code)
	case reply.StatusCode == http.StatusForbidden, reply.StatusCode == http.StatusUnauthorized,
		code == "ExpiredToken", code == "InvalidToken":
		return fmt.Errorf("%w: the storage rejects the credentials (%s); check the access key and its secret, and that "+
			"they may %s objects in the bucket %q", ErrSetup, code, action, b.name)
	case code == "InternalError" && action == "write": // all that some servers say about a full disk
		return fmt.Errorf("the storage cannot write objects (%s); check its free space and its log", code)
	case code != "":
		return fmt.Errorf("the storage cannot %s objects: %w (%s)", action, err, code)
	}
	return fmt.Errorf("the storage cannot %s objects: %w", action, err)
}
