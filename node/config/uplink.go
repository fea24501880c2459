package config

import (
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/holdfast-mq/holdfast/ingress/hub"
)

const (
	leafURLFlag     = "--nats-leaf-url"
	defaultLeafPort = "7422"
	// minUplinkPayload leaves space for an API reply.
	minUplinkPayload = 4 << 10
)

var domainPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// leafURLs parses NATSLeafURL. An error names a URL by its position: any part of a malformed one may be a password.
func (c *Config) leafURLs() ([]*url.URL, *Error) {
	var urls []*url.URL
	for i, text := range strings.FieldsFunc(c.NATSLeafURL, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		u, err := url.Parse(text)
		if err != nil || !isLeafURL(u) {
			return nil, NewError(
				leafURLFlag, fmt.Sprintf("URL %d is not valid", i+1),
				"give nats://HOST:PORT or tls://HOST:PORT, with USER:PASSWORD@ before the host if needed, "+
					"and percent-encode symbols in the password",
			)
		}
		if u.Port() == "" {
			u.Host = net.JoinHostPort(u.Hostname(), defaultLeafPort)
		}
		if i > 0 && (u.Scheme == "tls") != (urls[0].Scheme == "tls") {
			return nil, NewError(leafURLFlag, "mixes tls:// and nats://", "use one scheme for all servers")
		}
		urls = append(urls, u)
	}
	if c.NATSLeafURL != "" && len(urls) == 0 {
		return nil, NewError(leafURLFlag, "holds no URL", "give one such as nats://HOST:7422")
	}
	return urls, nil
}

func isLeafURL(u *url.URL) bool {
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	validPort := u.Port() == "" || (err == nil && port > 0)
	return slices.Contains([]string{"nats", "tls", "nats-leaf"}, u.Scheme) && u.Hostname() != "" &&
		validPort && strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment == ""
}

// checkUplink validates the settings that attach the node to other NATS servers.
func (c *Config) checkUplink(v *problems) {
	if _, err := c.leafURLs(); err != nil {
		v.errs = append(v.errs, err)
	}
	if c.NATSCreds != "" && c.NATSLeafURL == "" {
		v.add("--nats-creds", "is for "+leafURLFlag+", which is not set", "set both, or put credentials into the remote")
	}
	if d := c.JSDomain; d != "" &&
		(!domainPattern.MatchString(d) || slices.Contains([]string{"ACK", "API", "EVENT", "FC", "SNAPSHOT"}, d)) {
		v.add("--js-domain", fmt.Sprintf("%.80q is not valid", d),
			"give 1 to 64 letters, digits, '-' and '_', other than ACK, API, EVENT, FC and SNAPSHOT")
	}
	switch n := c.NATSMaxPayload; {
	case n == 0:
	case n < minUplinkPayload || n > hub.MaxUplinkPayload:
		v.add("--nats-max-payload", fmt.Sprintf("is %d", n), "give 4KiB to 64MiB")
	case c.NATSLeafURL == "" && c.NATSConfig == "":
		v.add("--nats-max-payload", "applies to an uplink, but there is none",
			"set "+leafURLFlag+", or for this node's own clients set max_payload in the file of --nats-config instead")
	}
}

// CheckUplinkCredentials reads NATSCreds. A value that is not a file name may be the credentials, so it is not shown.
func (s *Settings) CheckUplinkCredentials() error {
	if s.NATSCreds == "" {
		return nil
	}
	err := hub.CheckCredentials(s.NATSCreds)
	if err == nil {
		return nil
	}
	problem := err.Error()
	if strings.Contains(s.NATSCreds, "\n") || strings.Contains(s.NATSCreds, "---") {
		problem = "is not a file name"
	}
	return NewError("--nats-creds", problem, "give the path of a user's .creds file")
}
