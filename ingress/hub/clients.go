package hub

// ClientListener returns what Hub.ListenAddr and Hub.AcceptsAnonymous would return after a start with cfg, except
// that an ephemeral port is 0. An error wraps ErrConfig.
func ClientListener(cfg Config) (address string, anonymous bool, err error) {
	p, _, err := prepare(cfg)
	if err != nil {
		return "", false, err
	}
	return p.listen.String(), p.acceptsAnonymous(), nil
}
