package config

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
	"github.com/holdfast-mq/holdfast/node/secret"
)

// Names of the settings that hold credentials.
const (
	SecretFlag        = "--cluster-secret-file"
	TokenFlag         = "--admin-token-file"           //nolint:gosec // the name of a flag
	ReadOnlyTokenFlag = "--admin-read-only-token-file" //nolint:gosec // the name of a flag
	secretVariable    = "HOLDFAST_CLUSTER_SECRET"
)

// MinAdminToken is the shortest token that AdminTokenFile may hold, in bytes.
const MinAdminToken = 16

// MaxAdminToken is the longest such token, without surrounding white space.
const MaxAdminToken = 1024

// ReadSecrets returns the configured cluster secrets, or nil if there are none.
func ReadSecrets(c *Config) ([]string, error) {
	const generate = "use the output of `holdfast secret new`"
	switch {
	case c.ClusterSecretFile != "" && c.ClusterSecret != "":
		return nil, NewError(SecretFlag, "is set, and so is "+secretVariable, "give only one of them")
	case c.ClusterSecret != "":
		secrets := smallfile.SplitSecrets(strings.ReplaceAll(c.ClusterSecret, ",", "\n"))
		if err := secret.Check(secrets); err != nil {
			return nil, NewError(secretVariable, err.Error(), generate+", or two separated by a comma to rotate")
		}
		return secrets, nil
	case c.ClusterSecretFile == "":
		return nil, nil
	}
	secrets, err := readCredentialFile(SecretFlag, c.ClusterSecretFile)
	if err != nil {
		return nil, err
	}
	if err := secret.Check(secrets); err != nil {
		problem := c.ClusterSecretFile + ": " + err.Error()
		return nil, NewError(SecretFlag, problem, generate+", with a second secret on its own line to rotate")
	}
	return secrets, nil
}

// HasAdminToken reports whether an admin token was given, valid or not.
func HasAdminToken(c *Config) bool { return c.AdminTokenFile != "" || c.AdminToken != "" }

// ReadAdminToken returns the token in an admin token file, or "" if path is empty.
func ReadAdminToken(path string) (string, error) { return ReadToken(TokenFlag, path) }

// ReadToken returns the token in the file that flag names, or "" if path is empty.
func ReadToken(flag, path string) (string, error) {
	if path == "" {
		return "", nil
	}
	lines, err := readCredentialFile(flag, path)
	if err != nil {
		return "", err
	}
	token := strings.Join(lines, "")
	var problem string
	switch {
	case len(lines) > 1:
		problem = fmt.Sprintf("holds %d lines", len(lines))
	case strings.ContainsFunc(token, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }):
		problem = "holds a character that is not printable"
	case len(token) < MinAdminToken || len(token) > MaxAdminToken:
		problem = fmt.Sprintf("holds %d characters", len(token))
	default:
		return token, nil
	}
	remedy := fmt.Sprintf("put one line of %d to %d printable characters into the file", MinAdminToken, MaxAdminToken)
	return "", NewError(flag, path+" "+problem, remedy)
}

// readCredentialFile reads the file that flag names.
func readCredentialFile(flag, path string) ([]string, error) {
	secrets, err := smallfile.ReadSecrets(path)
	if err == nil {
		return secrets, nil
	}
	if errors.Is(err, os.ErrNotExist) && mayBeCredential(path) {
		path = "the file"
	}
	return nil, NewError(flag, "cannot read "+path+": "+err.Error(), "give the path of a readable file")
}

// mayBeCredential reports whether a value that names no file could be the credential itself, given by mistake.
func mayBeCredential(path string) bool {
	return len(path) >= MinAdminToken && !strings.ContainsAny(path, ".") && !strings.HasPrefix(path, "/")
}

// IsPipe reports whether path can be read only once, like the shell's <(command).
func IsPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// checkCredentials validates AdminToken and the cluster secret. A pipe is left for Start to read.
func (c *Config) checkCredentials(v *problems) {
	if c.AdminTokenFile == "" {
		checkTokenVariable(v, "HOLDFAST_ADMIN_TOKEN", c.AdminToken)
	}
	if IsPipe(c.ClusterSecretFile) {
		return
	}
	if _, err := ReadSecrets(c); err != nil {
		v.errs = append(v.errs, err)
	}
}

// checkTokenVariable validates the token in a variable, if it is set.
func checkTokenVariable(v *problems, variable, token string) {
	if n := len(token); n > 0 && (n < MinAdminToken || n > MaxAdminToken || strings.ContainsFunc(token, unicode.IsControl)) {
		v.add(variable, fmt.Sprintf("is not one line of %d to %d characters", MinAdminToken, MaxAdminToken),
			"use the output of `holdfast secret new`")
	}
}

// WarnIfReadable logs a warning if every local user can read a credential file.
func (s *Settings) WarnIfReadable(path string) {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		s.Logger.Warn("credential file is readable by all users; restrict it with chmod 600", zap.String("file", path))
	}
}
