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

// maxTokens is how many tokens a file or a variable may hold. A node accepts both, so that its clients can change from one
// to the other.
const maxTokens = 2

// ReadTokens returns the tokens in the file that flag names, or none if path is empty.
func ReadTokens(flag, path string) ([]string, error) {
	if path == "" {
		return nil, nil
	}
	tokens, err := readCredentialFile(flag, path)
	if err != nil {
		return nil, err
	}
	return checkTokens(flag, path+" ", tokens)
}

// ReadTokenVariable returns the tokens in the value of a variable, or none if that is empty.
func ReadTokenVariable(variable, value string) ([]string, error) {
	if value == "" {
		return nil, nil
	}
	return checkTokens(variable, "", SplitTokens(value))
}

// SplitTokens splits the value of a variable into its lines. A comma separates two tokens too, if both are long enough.
func SplitTokens(value string) []string {
	tokens := strings.FieldsFunc(value, func(r rune) bool { return r == '\r' || r == '\n' })
	first, second, _ := strings.Cut(value, ",")
	if len(tokens) == 1 && min(len(first), len(second)) >= MinAdminToken {
		tokens = []string{first, second}
	}
	for i := range tokens {
		tokens[i] = strings.TrimSpace(tokens[i])
	}
	return tokens
}

// FirstToken returns the token that a client sends if its variable has this value.
func FirstToken(value string) string { return append(SplitTokens(value), "")[0] }

// checkTokens returns the tokens of a setting if they are valid. An error's problem begins with source.
func checkTokens(setting, source string, tokens []string) ([]string, error) {
	problem := describeInvalidTokens(tokens)
	if problem == "" {
		return tokens, nil
	}
	return nil, NewError(setting, source+problem, fmt.Sprintf("give one line of %d to %d printable characters, such as "+
		"the output of `holdfast secret new`, and a second line to rotate", MinAdminToken, MaxAdminToken))
}

func describeInvalidTokens(tokens []string) string {
	if len(tokens) == 0 {
		return "holds 0 characters"
	}
	if len(tokens) > maxTokens {
		return fmt.Sprintf("holds %d lines", len(tokens))
	}
	for _, token := range tokens {
		switch {
		case strings.ContainsFunc(token, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }):
			return "holds a character that is not printable"
		case len(token) < MinAdminToken || len(token) > MaxAdminToken:
			return fmt.Sprintf("holds %d characters", len(token))
		}
	}
	return ""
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
		if _, err := ReadTokenVariable("HOLDFAST_ADMIN_TOKEN", c.AdminToken); err != nil {
			v.errs = append(v.errs, err)
		}
	}
	if IsPipe(c.ClusterSecretFile) {
		return
	}
	if _, err := ReadSecrets(c); err != nil {
		v.errs = append(v.errs, err)
	}
}

// WarnIfReadable logs a warning if every local user can read a credential file.
func (s *Settings) WarnIfReadable(path string) {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		s.Logger.Warn("credential file is readable by all users; restrict it with chmod 600", zap.String("file", path))
	}
}
