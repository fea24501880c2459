package objectstore

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const containerRole = " AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1/role"

func keysOf(id string) string { return "aws_access_key_id = " + id + "\naws_secret_access_key = s\n" }

func writeProfiles(t *testing.T, profiles string) {
	must(t, os.WriteFile(os.Getenv("AWS_CONFIG_FILE"), []byte(profiles), 0o600))
}

func TestCredentialsComeFromOneSource(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(token, []byte("token"), 0o600))
	const role, regionalSTS = "arn:aws:iam::1:role/archiver", "sts.us-east-1.amazonaws.com"
	webIdentity := " AWS_ROLE_ARN=" + role + " AWS_WEB_IDENTITY_TOKEN_FILE=" + token
	named := "[profile ops]\n" + keysOf("ops") + "[profile empty]\nregion = eu-west-1\n" +
		"[profile assumed]\nsource_profile = ops\nrole_arn = " + role + "\n" +
		"[profile instance]\ncredential_source = Ec2InstanceMetadata\nrole_arn = " + role + "\n"
	for name, c := range map[string]struct{ variables, defaultProfile, key, login, failure string }{
		"variables":                    {variables: "AWS_ACCESS_KEY_ID=static AWS_SECRET_ACCESS_KEY=s AWS_PROFILE=typo", key: "static"},
		"half of the variables":        {variables: "AWS_ACCESS_KEY_ID=static" + containerRole, failure: "set both"},
		"a named profile":              {variables: "AWS_PROFILE=ops" + webIdentity, key: "ops"},
		"an unknown profile":           {variables: "AWS_PROFILE=typo" + containerRole, failure: "typo"},
		"an empty profile":             {variables: "AWS_PROFILE=empty" + containerRole, failure: `"empty" (AWS_PROFILE) gives no`},
		"a profile with a role":        {variables: "AWS_PROFILE=assumed", key: "AssumeRole", login: regionalSTS},
		"a profile with the instance":  {variables: "AWS_PROFILE=instance", failure: "access disabled to EC2 IMDS"},
		"the default profile":          {variables: containerRole, defaultProfile: keysOf("default"), key: "default"},
		"a failing default profile":    {variables: containerRole, defaultProfile: "credential_process = false", failure: "exit status 1"},
		"a default profile of options": {variables: containerRole, defaultProfile: "output = json", key: "container", login: "127.0.0.1"},
		"a web identity": {
			variables: webIdentity + " AWS_REGION=", defaultProfile: keysOf("default"), key: "AssumeRoleWithWebIdentity", login: regionalSTS,
		},
		"a web identity with its endpoint": {
			variables: webIdentity + " AWS_ENDPOINT_URL_STS=http://sts.test", key: "AssumeRoleWithWebIdentity", login: "sts.test",
		},
		"nothing": {failure: "there are no credentials"},
	} {
		t.Run(name, func(t *testing.T) {
			mock := startMockS3(t)
			writeProfiles(t, named+"[default]\n"+c.defaultProfile+"\n")
			setVariables(t, c.variables)
			b, err := mock.open(t)
			if err == nil {
				err = b.Put(t.Context(), "a", []byte("a"))
			}
			if c.failure == "" {
				must(t, err)
			} else if wantError(t, err, c.failure); !errors.Is(err, ErrSetup) {
				t.Errorf("the archiver would not exit for %v", err)
			}
			if keys, logins := mock.distinct(&mock.keys), mock.distinct(&mock.logins); keys != c.key || logins != c.login {
				t.Errorf("the keys %q were used, after logins at %q", keys, logins)
			}
		})
	}
}

func TestAnInstanceRoleIsOnlyForAmazonUnlessItsEndpointIsGiven(t *testing.T) {
	t.Parallel()
	for variables, want := range map[string]bool{
		"":                          true,
		"AWS_EC2_METADATA_DISABLED": false,
		"AWS_ENDPOINT_URL":          false,
		"AWS_ENDPOINT_URL_S3":       false,
		"AWS_ENDPOINT_URL AWS_EC2_METADATA_SERVICE_ENDPOINT":          true,
		"AWS_EC2_METADATA_DISABLED AWS_EC2_METADATA_SERVICE_ENDPOINT": false,
	} {
		values := make(map[string]string)
		for name := range strings.FieldsSeq(variables) {
			values[name] = "true"
		}
		if mayUseInstanceRole(func(name string) string { return values[name] }) != want {
			t.Errorf("with %q, the role is used: %v", variables, !want)
		}
	}
}

func TestAVariableWithALineBreakIsNamed(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION"} {
		mock := startMockS3(t)
		useKeys(t)
		t.Setenv(name, "hidden\n")
		_, err := mock.open(t)
		wantError(t, err, name+" has a line break")
		if !errors.Is(err, ErrSetup) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReplacedKeysOfAProfileTakeEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mock := startMockS3(t)
		setVariables(t, containerRole)
		writeProfiles(t, "[default]\n"+keysOf("first"))
		b, err := mock.open(t)
		must(t, err)
		for _, profile := range []string{keysOf("first"), "", keysOf("second")} {
			writeProfiles(t, "[default]\n"+profile)
			<-time.After(rereadEvery)
			must(t, b.Put(t.Context(), "a", nil))
		}
		if keys := mock.distinct(&mock.keys); keys != "first second" {
			t.Errorf("the keys %q were used", keys)
		}
	})
}

func TestARoleIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mock := startMockS3(t)
		setVariables(t, containerRole)
		b, err := mock.open(t)
		must(t, err)
		for range 5 {
			must(t, b.Put(t.Context(), "a", nil))
			<-time.After(20 * time.Minute)
		}
		mock.change(func() {
			if len(mock.logins) != 2 {
				t.Errorf("credentials of one hour were fetched %d times in 80 minutes", len(mock.logins))
			}
		})
	})
}

func TestAFailedRenewalIsTemporary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mock := startMockS3(t)
		login := filepath.Join(t.TempDir(), "login.json")
		must(t, os.WriteFile(login, fmt.Appendf(nil, `{"Version":1,"AccessKeyId":"a","SecretAccessKey":"s","Expiration":%q}`,
			time.Now().Add(time.Hour).Format(time.RFC3339)), 0o600))
		writeProfiles(t, "[default]\ncredential_process = cat "+login+" 2>/dev/null\n")
		b, err := mock.open(t)
		must(t, err)
		must(t, b.Put(t.Context(), "a", nil))
		must(t, os.Remove(login))
		<-time.After(time.Hour)
		err = b.Put(t.Context(), "a", nil)
		wantError(t, err, "cannot renew the credentials")
		if !isTemporary(err) || errors.Is(err, ErrSetup) {
			t.Errorf("an export would end at %v", err)
		}
	})
}

func TestAProfileWorksWithACABundle(t *testing.T) {
	mock := startMockS3(t)
	server := httptest.NewTLSServer(mock)
	defer server.Close()
	writeProfiles(t, "[default]\n"+keysOf("default"))
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	put := func() error {
		store, err := Open(t.Context(), "s3://jobs")
		must(t, err)
		defer store.Close()
		return store.Put(t.Context(), "a", []byte("a"))
	}
	err := put()
	wantError(t, err, "AWS_CA_BUNDLE")
	if !errors.Is(err, ErrSetup) {
		t.Errorf("an unknown certificate gives %v", err)
	}
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Setenv("AWS_CA_BUNDLE", bundle)
	must(t, put())
}
