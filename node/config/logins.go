package config

import (
	"slices"

	"github.com/holdfast-mq/holdfast/replication"
)

// The two settings for the client token.
const (
	ClientTokenFlag     = "--client-token-file"   //nolint:gosec // the name of a flag
	ClientTokenVariable = "HOLDFAST_CLIENT_TOKEN" //nolint:gosec // the name of a variable
)

// clientTokenSetting returns the setting that gives the client token, or "".
func (c *Config) clientTokenSetting() string {
	switch {
	case c.ClientTokenFile != "":
		return ClientTokenFlag
	case c.ClientToken != "":
		return ClientTokenVariable
	}
	return ""
}

func (c *Config) checkClientToken(v *problems) {
	setting := c.clientTokenSetting()
	switch {
	case setting == "":
	case c.ClientTokenFile != "" && c.ClientToken != "":
		v.add(setting, "is set, and so is "+ClientTokenVariable, "give only one of them")
	case IsPipe(c.ClientTokenFile):
		v.add(setting, c.ClientTokenFile+" is a pipe, which can be read only once", "give a regular file")
	default:
		if _, err := c.readClientTokens(); err != nil {
			v.errs = append(v.errs, err)
		}
	}
}

// readClientTokens returns the client tokens, which must not give their holders any further access.
func (c *Config) readClientTokens() ([]string, error) {
	tokens, err := ReadTokenVariable(ClientTokenVariable, c.ClientToken)
	if c.ClientTokenFile != "" {
		tokens, err = ReadTokens(ClientTokenFlag, c.ClientTokenFile)
	}
	if err != nil {
		return nil, err
	}
	reserved := c.operatorCredentials()
	if slices.ContainsFunc(tokens, func(token string) bool { return slices.Contains(reserved, token) }) {
		return nil, NewError(c.clientTokenSetting(),
			"is also the cluster secret or an admin token, which clients must not have",
			"give each its own output of `holdfast secret new`")
	}
	return tokens, nil
}

// operatorCredentials returns the cluster secrets and the admin tokens. It skips pipes, which can be read only once, and
// invalid files, which their own checks report.
func (c *Config) operatorCredentials() (all []string) {
	if !IsPipe(c.ClusterSecretFile) {
		all, _ = ReadSecrets(c)
	}
	for _, path := range []string{c.AdminTokenFile, c.AdminReadOnlyTokenFile} {
		if !IsPipe(path) {
			tokens, _ := ReadTokens(TokenFlag, path)
			all = append(all, tokens...)
		}
	}
	return append(all, SplitTokens(c.AdminToken)...)
}

// NeedsOwnSecret reports whether a node without a cluster secret must invent one, because local users could otherwise
// bypass its logins as peers. It fails if the node has peers, which would not know that secret.
func (s *Settings) NeedsOwnSecret() (bool, error) {
	if _, logins, _ := s.clientListener(nil); !logins { // CheckNATSConfig reports an error
		return false, nil
	}
	if s.ExpectsOthers() || s.file.Routed || s.storesOtherNodes() {
		return false, NewError(SecretFlag,
			"is not set, so any local user could bypass the logins of this cluster by joining it",
			"make a secret with `holdfast secret new`, give it to every node, and restart all nodes together")
	}
	return true, nil
}

// storesOtherNodes reports whether the data directory names other members.
func (s *Settings) storesOtherNodes() bool {
	nodes := replication.StoredNodes(s.FileSystem(), s.DataDir)
	delete(nodes, s.NodeID)
	return len(nodes) > 0
}
