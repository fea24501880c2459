package hub

// ClientListener returns what Hub.ListenAddr would return after a start with cfg, except that an ephemeral port is 0.
// It also reports whether some access needs a login. An error wraps ErrConfig.
func ClientListener(cfg Config) (address string, logins bool, err error) {
	p, _, err := prepare(cfg)
	if err != nil {
		return "", false, err
	}
	return p.listen.String(), p.hasLogins(), nil
}
