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
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

const maxTries = 4

var regionName = regexp.MustCompile(`^[\w-]+$`)

// A bucket is a Store in a folder of an S3-compatible bucket.
type bucket struct {
	endpoint    *url.URL
	credentials *credentials.Credentials
	transport   *wholeReplies
	name        string
	prefix      string // empty, or ends with a slash

	client atomic.Pointer[regionalClient]
}

// A regionalClient signs for one region. If that is empty, it asks the server.
type regionalClient struct {
	*minio.Client
	region string
}

func openBucket(ctx context.Context, location string, transport *http.Transport, login ...loadOption) (*bucket, error) {
	name, folder, _ := strings.Cut(location, "/")
	if err := s3utils.CheckValidBucketName(name); err != nil {
		return nil, fmt.Errorf("%w: %w; give s3://BUCKET/FOLDER", ErrSetup, err)
	}
	b := &bucket{transport: &wholeReplies{Transport: transport}, name: name}
	folder = strings.Trim(folder, "/")
	if folder != "" {
		b.prefix = folder + "/"
	}
	if err := b.configure(ctx, login); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSetup, err)
	}
	return b, nil
}

// configure applies the AWS_ variables.
func (b *bucket) configure(ctx context.Context, login []loadOption) error {
	if err := checkVariables(); err != nil {
		return err
	}
	endpoint, err := url.Parse(cmp.Or(customEndpoint(os.Getenv), "https://s3.amazonaws.com"))
	if err != nil || endpoint.Host == "" || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" ||
		(endpoint.Scheme != "http" && endpoint.Scheme != "https") {
		return errors.New("AWS_ENDPOINT_URL must have the form https://HOST:PORT")
	}
	b.endpoint = endpoint
	if file := os.Getenv("AWS_CA_BUNDLE"); file != "" {
		pem, err := smallfile.Read(file)
		b.transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
		if err != nil || !b.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("AWS_CA_BUNDLE: %w", cmp.Or(err, errors.New("it holds no PEM certificate")))
		}
	}
	b.credentials, err = findCredentials(ctx, b.transport.Transport, login)
	if err != nil {
		return err
	}
	return b.useRegion(cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")))
}

// checkVariables rejects what a file or a Kubernetes Secret often adds to a value. It never prints a value.
func checkVariables() error {
	for _, name := range []string{
		"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION",
		"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_PROFILE", "AWS_ROLE_ARN",
	} {
		if value := os.Getenv(name); value != strings.TrimSpace(value) || strings.ContainsAny(value, "\r\n") {
			return fmt.Errorf("%s has a line break, or a space at its start or end; remove it", name)
		}
	}
	return nil
}

func customEndpoint(getenv func(string) string) string {
	return cmp.Or(getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"))
}

func (b *bucket) useRegion(region string) error {
	client, err := minio.New(b.endpoint.Host, &minio.Options{
		Creds: b.credentials, Secure: b.endpoint.Scheme == "https", Region: region,
		Transport: b.transport, MaxRetries: maxTries,
	})
	if err != nil {
		return err
	}
	// minio-go prefers Amazon's dual-stack hosts, which a private endpoint may not serve.
	client.SetS3EnableDualstack(strings.EqualFold(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), "true") ||
		strings.Contains(b.endpoint.Host, ".dualstack."))
	b.client.Store(&regionalClient{client, region})
	return nil
}

// send runs a request, and explains its failure. If the server names another region for the bucket, this request and all
// later ones go there: on EKS, AWS_REGION is the region of the Kubernetes cluster.
func (b *bucket) send(action, key string, request func(*minio.Client) error) error {
	client := b.client.Load()
	err := request(client.Client)
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	if reply.Region != client.region && regionName.MatchString(reply.Region) && b.useRegion(reply.Region) == nil {
		err = request(b.client.Load().Client)
	}
	return b.explain(err, action, key)
}

// Put implements Store. The server verifies the data by its MD5 sum, which the signature covers.
func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	return b.send("write", key, func(client *minio.Client) error {
		_, err := client.PutObject(ctx, b.name, b.prefix+key, bytes.NewReader(data), int64(len(data)),
			minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, DisableContentSha256: true})
		return err
	})
}

// Get implements Store.
func (b *bucket) Get(ctx context.Context, key string) (data []byte, err error) {
	err = b.send("read", key, func(client *minio.Client) error {
		body, _, _, err := minio.Core{Client: client}.GetObject(ctx, b.name, b.prefix+key, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		data, err = io.ReadAll(body)
		return errors.Join(err, body.Close())
	})
	return data, err
}

// List implements Store.
func (b *bucket) List(ctx context.Context, prefix string) (objects []Object, err error) {
	err = b.send("list", prefix, func(client *minio.Client) error {
		objects = nil
		options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}
		for o := range client.ListObjectsIter(ctx, b.name, options) {
			if o.Err != nil {
				return o.Err
			}
			stamp := cmp.Or(o.ETag, stampOf(o.Size, o.LastModified))
			objects = append(objects, Object{strings.TrimPrefix(o.Key, b.prefix), o.Size, stamp})
		}
		return ctx.Err() // a cancelled listing just ends
	})
	if err != nil {
		return nil, err
	}
	return objects, nil
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, key string) error {
	err := b.send("delete", key, func(client *minio.Client) error {
		return client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, ErrMissing) {
		return nil
	}
	return err
}

// Close implements Store.
func (b *bucket) Close() { b.transport.CloseIdleConnections() }
