package objectstore

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const loginRemedy = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give this machine a role"

// findCredentials chooses one source, in the order of the AWS tools: the variables, a profile, a role. The chain of minio-go
// would hide why a source has failed, and continue with another identity or with none.
func findCredentials(transport *http.Transport) (*credentials.Credentials, error) {
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	switch {
	case id != "" && secret != "":
		return credentials.NewStaticV4(id, secret, os.Getenv("AWS_SESSION_TOKEN")), nil
	case id != "" || secret != "":
		return nil, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both")
	}
	profile := credentials.NewFileAWSCredentials("", "")
	value, err := profile.GetWithContext(&credentials.CredContext{Client: &http.Client{Transport: transport}})
	if err == nil && value.AccessKeyID != "" {
		return profile, nil
	}
	if name := os.Getenv("AWS_PROFILE"); name != "" {
		if err == nil {
			err = errors.New("it has no keys, credential_process or single sign-on")
		}
		return nil, fmt.Errorf("the profile %q (AWS_PROFILE) gives no credentials: %w", name, err)
	}
	return findRole(transport)
}

// findRole returns the role of a pod, a container or an instance. The role of an instance is only for Amazon's own endpoint,
// unless the address of its metadata service is given.
func findRole(transport *http.Transport) (*credentials.Credentials, error) {
	direct := transport.Clone()
	direct.DisableKeepAlives = true
	provider := &role{IAM: credentials.IAM{Client: &http.Client{Transport: direct, Timeout: stallTimeout}}}
	metadata := os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		provider.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		direct.Proxy = nil
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"), metadata == "" && customEndpoint() != "":
		return nil, errors.New("there are no credentials; " + loginRemedy)
	default:
		provider.Endpoint, direct.Proxy = metadata, nil
	}
	return credentials.New(provider), nil
}

// A role adds the remedy to the errors of its provider.
type role struct{ credentials.IAM }

// RetrieveWithCredContext implements credentials.Provider.
func (r *role) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	value, err := r.IAM.RetrieveWithCredContext(c)
	if err != nil {
		err = fmt.Errorf("%w: cannot get the credentials of a role: %w; %s", ErrSetup, err, loginRemedy)
	}
	return value, err
}
