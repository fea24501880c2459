package objectstore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	loginRemedy = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give this machine a role"
	// rereadEvery is how soon keys that were replaced in a profile take effect.
	rereadEvery = 10 * time.Second
	// renewBefore is how long before their expiry credentials are renewed.
	renewBefore = time.Minute
	// loginTimeout bounds one attempt to get credentials, which can run a program or make several requests.
	loginTimeout = time.Minute
)

// A loadOption adjusts how the AWS SDK finds credentials.
type loadOption = func(*config.LoadOptions) error

// findCredentials chooses one source: the variables, the profile in AWS_PROFILE, a web identity, the default profile, or
// the role of the container or the instance. If that source fails, no other is tried. It sends no request.
func findCredentials(ctx context.Context, transport *http.Transport, extra []loadOption) (*credentials.Credentials, error) {
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	switch {
	case id != "" && secret != "":
		return credentials.NewStaticV4(id, secret, os.Getenv("AWS_SESSION_TOKEN")), nil
	case id != "" || secret != "":
		return nil, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both")
	}
	options := append(loadOptions(transport), extra...)
	cfg, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("cannot read the AWS settings: %w; %s", err, loginRemedy)
	}
	isInstanceRole := aws.IsCredentialsProvider(cfg.Credentials, (*ec2rolecreds.Provider)(nil))
	isMachineRole := isInstanceRole || aws.IsCredentialsProvider(cfg.Credentials, (*endpointcreds.Provider)(nil))
	switch profile := os.Getenv("AWS_PROFILE"); {
	case isMachineRole && profile != "":
		return nil, fmt.Errorf("the profile %q (AWS_PROFILE) gives no credentials; "+
			"add keys, a role_arn, a credential_process or single sign-on to it", profile)
	case isInstanceRole && !mayUseInstanceRole(os.Getenv):
		return nil, errors.New("there are no credentials; " + loginRemedy)
	}
	return credentials.New(&sdkProvider{source: cfg.Credentials, options: options}), nil
}

// mayUseInstanceRole allows the role of an instance only for Amazon's own endpoint, unless the address of its metadata
// service is given.
func mayUseInstanceRole(getenv func(string) string) bool {
	return !strings.EqualFold(getenv("AWS_EC2_METADATA_DISABLED"), "true") &&
		(getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT") != "" || customEndpoint(getenv) == "")
}

func loadOptions(transport *http.Transport) []loadOption {
	direct := transport.Clone() // a proxy cannot reach the services of this machine
	direct.Proxy = nil
	direct.DisableKeepAlives = true
	local := &http.Client{Transport: direct}
	metadata := imds.Options{HTTPClient: local}
	if !mayUseInstanceRole(os.Getenv) { // a profile can also name it, as its credential_source
		metadata.ClientEnableState = imds.ClientDisabled
	}
	return []loadOption{
		config.WithSharedConfigProfile(os.Getenv("AWS_PROFILE")), // otherwise a web identity would override it
		config.WithDefaultRegion("us-east-1"),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // the mode "auto" would ask the metadata service
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(stallTimeout)),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = renewBefore }),
		config.WithEC2RoleCredentialOptions(func(o *ec2rolecreds.Options) { o.Client = imds.New(metadata) }),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = local }),
	}
}

// An sdkProvider gives minio-go the credentials of the AWS SDK. minio-go never calls it concurrently.
type sdkProvider struct {
	source    aws.CredentialsProvider
	options   []loadOption
	retrieved time.Time // zero until the first success
}

// IsExpired implements credentials.Provider. The source has its own cache, so asking it again is cheap.
func (p *sdkProvider) IsExpired() bool { return time.Since(p.retrieved) >= rereadEvery }

// Retrieve implements credentials.Provider.
func (p *sdkProvider) Retrieve() (credentials.Value, error) { return p.RetrieveWithCredContext(nil) }

// RetrieveWithCredContext implements credentials.Provider. Only a source that has never worked counts as a wrong setting.
func (p *sdkProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(context.Background(), loginTimeout) //nolint:forbidigo // minio-go passes no context
	defer cancel()
	p.rereadKeys(ctx)
	value, err := p.source.Retrieve(ctx)
	switch {
	case err != nil && p.retrieved.IsZero():
		return credentials.Value{}, fmt.Errorf("%w: cannot get credentials: %w; log in again, or %s",
			ErrSetup, err, loginRemedy)
	case err != nil:
		return credentials.Value{}, temporaryError{fmt.Errorf("cannot renew the credentials: %w", err)}
	}
	p.retrieved = time.Now()
	return credentials.Value{
		AccessKeyID: value.AccessKeyID, SecretAccessKey: value.SecretAccessKey, SessionToken: value.SessionToken,
		SignerType: credentials.SignatureV4,
	}, nil
}

// rereadKeys follows a tool that replaces the keys in a profile. While the file has no keys, the previous ones stay in use.
func (p *sdkProvider) rereadKeys(ctx context.Context) {
	if !hasFixedKeys(p.source) {
		return
	}
	if cfg, err := config.LoadDefaultConfig(ctx, p.options...); err == nil && hasFixedKeys(cfg.Credentials) {
		p.source = cfg.Credentials
	}
}

func hasFixedKeys(source aws.CredentialsProvider) bool {
	return aws.IsCredentialsProvider(source, awscredentials.StaticCredentialsProvider{})
}
