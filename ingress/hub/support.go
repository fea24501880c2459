package hub

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

const utf8BOM = "\ufeff"

// checkReadable rejects a file that nats-server's parser would misread or report obscurely.
func checkReadable(path string) error {
	problem := func(text string) error { return fmt.Errorf("%w: %s %s", ErrConfig, path, text) }
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return fileError(path, err)
	case info.Mode()&fs.ModeNamedPipe != 0: // the second read would find it empty, and so without users
		return problem("is a pipe, but it is read more than once; save the configuration in a file")
	case !info.Mode().IsRegular() && path != os.DevNull:
		return problem("is not a regular file; give the path of a nats-server configuration file")
	}
	text, err := readBounded(path)
	switch {
	case err != nil:
		return fileError(path, err)
	case bytes.HasPrefix(text, []byte(utf8BOM)):
		return problem("starts with a byte order mark, which nats-server does not accept; save it as UTF-8 without one")
	case bytes.IndexByte(text, 0) >= 0:
		return problem("is UTF-16 or binary, which nats-server does not accept; save it as UTF-8 without a byte order mark")
	}
	if err := new(configSize).addIncludes([]string{filepath.Clean(path)}, text); err != nil {
		return fileError(path, err)
	}
	return nil
}

// rejectJWT runs before nats-server processes the file, because that would create the resolver's directory.
func (f *file) rejectJWT() error {
	if has(f.raw, "operator", "operators", "root", "roots", "root_operator", "root_operators", "trusted", "trusted_keys") {
		return f.reject("operator",
			"JWT mode cannot be used, because service users cannot be added to it; list accounts and users in the file")
	}
	if key, _, ok := lookup(f.raw, "resolver", "account_resolver", "accounts_resolver"); ok {
		return f.reject(key, "JWT mode cannot be used; list accounts and users in the file")
	}
	return nil
}

// rejectUnsupported names a setting that cannot be supported.
func (f *file) rejectUnsupported() error {
	o := f.opts
	leaf, singleLogin := &o.LeafNode, o.Username != "" || o.Authorization != ""
	return f.rejectFirst([]rule{
		{o.MQTT.Port != 0, "mqtt", "needs nats-server's own JetStream, which is off"},
		{o.NoHeaderSupport, "no_header_support", "the JetStream API needs headers; remove it"},
		{leaf.Nkey != "", "leafnodes.authorization.nkey", "cannot be combined with the user of our own link; use users"},
		{
			leaf.Account != "" && leaf.Username == "" && len(leaf.Users) == 0, "leafnodes.authorization.account",
			"without a user it would bind our own link to that account; use users",
		},
		{
			leaf.IsolateLeafnodeInterest, "leafnodes.isolate_leafnode_interest",
			"would hide the clients of leafnodes from our own link; remove it, and set request_isolation in their remotes",
		},
		{
			o.Gateway.Name != "" && o.SystemAccount == "", "gateway",
			"the leafnode listener of our own link needs a system_account beside it",
		},
		{
			singleLogin && o.Websocket.Port != 0 && (o.Websocket.Username != "" || o.Websocket.Token != ""),
			"websocket.authorization",
			"cannot be combined with our own users; list users with allowed_connection_types in authorization",
		},
	})
}

// rejectLateFailures names a setting that passes nats-server's validation, but would fail once the node starts.
func (f *file) rejectLateFailures() error {
	o := f.opts
	pidDir, pidErr := os.Stat(filepath.Dir(o.PidFile))
	return f.rejectFirst([]rule{
		{o.HTTPPort != 0 && o.HTTPSPort != 0, "https", `cannot be combined with "http"; remove one of them`},
		{o.HTTPSPort != 0 && o.TLSConfig == nil, "https", `needs a "tls" block with a certificate`},
		{o.PidFile != "" && (pidErr != nil || !pidDir.IsDir()), "pid_file", "its directory does not exist; create it"},
		{
			o.AuthCallout != nil && len(o.Users)+len(o.Nkeys) == 0 && o.Username == "" && o.Authorization == "",
			"authorization.auth_callout", "none of its auth_users is defined; add them as users",
		},
		{
			slices.Compare(versionNumbers(o.LeafNode.MinVersion), versionNumbers(server.VERSION)) > 0,
			"leafnodes.min_version", "would lock out our own link; set it to " + server.VERSION + " or lower",
		},
	})
}

// versionNumbers returns the numbers of a version such as v2.10.3.
func versionNumbers(version string) []int {
	v := make([]int, 3)
	_, _ = fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d.%d", &v[0], &v[1], &v[2]) // nats-server validates it
	return v
}

// rule rejects a key if its condition holds.
type rule struct {
	broken      bool
	key, reason string
}

func (f *file) rejectFirst(rules []rule) error {
	for _, r := range rules {
		if r.broken {
			return f.reject(r.key, r.reason)
		}
	}
	return nil
}

// rejectAccounts makes the checks that nats-server cannot make, because it does not see the jetstream keys.
func (f *file) rejectAccounts() error {
	for _, name := range slices.Sorted(maps.Keys(f.accs)) {
		switch {
		case !f.accs[name].jetStream:
		case name == f.systemAccount():
			return f.reject("accounts."+name+".jetstream", "the system account cannot use JetStream; remove it")
		case f.opts.JsAccDefaultDomain[name] != "":
			return f.reject("default_js_domain."+name, "the account has its own JetStream; remove one of them")
		}
	}
	d := f.js.Domain
	if strings.ContainsAny(d, " \t\r\n\f.*>") || slices.Contains([]string{"ACK", "FC", "SNAPSHOT", "EVENT"}, d) {
		return f.reject("jetstream.domain", fmt.Sprintf(
			"%q is not valid; use a name without white space, ., * and >, other than ACK, EVENT, FC and SNAPSHOT", d))
	}
	return nil
}

// systemAccount is the name of the system account.
func (f *file) systemAccount() string {
	if f.opts.SystemAccount != "" {
		return f.opts.SystemAccount
	}
	return server.DEFAULT_SYSTEM_ACCOUNT
}

// hasPlainPassword reports whether a user of the file has a password that is not hashed.
func (f *file) hasPlainPassword() bool {
	plain := func(password string) bool { return password != "" && !isBcrypt(password) }
	return plain(f.opts.Password) ||
		slices.ContainsFunc(f.opts.Users, func(u *server.User) bool { return plain(u.Password) })
}

// noteIgnored records a warning for each top-level key that has no effect.
func (f *file) noteIgnored() {
	for _, s := range []struct{ names, reason string }{
		{"store_dir storedir", useDataDir},
		{
			"log_file logfile logfile_size_limit log_size_limit logfile_max_num log_max_num syslog remote_syslog " +
				"logtime logtime_utc", "the server's lines go to Holdfast's log; see --log-format",
		},
		{"lame_duck_duration lame_duck_grace_period", "Holdfast times its own shutdown"},
	} {
		for name := range strings.FieldsSeq(s.names) {
			if key, _, ok := lookup(f.raw, name); ok {
				f.noEffect(key, s.reason)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(f.opts.FeatureFlags)) {
		if strings.HasPrefix(name, "js_") {
			f.noEffect("feature_flags."+name, engineTuning)
		}
	}
}

// warn logs the settings of the file that have no effect, or probably not the intended one.
func (p *plan) warn() {
	p.warnUplinks()
	log, o := p.cfg.Log, p.file.opts
	for _, text := range p.file.warnings {
		log.Warn(text)
	}
	for _, name := range p.skipped {
		log.Warn("skipping an account that no client can reach: it has no users, and authorization is off",
			zap.String("account", name))
	}
	switch js := p.file.js; {
	case js.Configured && !js.Enabled:
		log.Warn(`"jetstream" is disabled in ` + p.file.path + ", so no account has JetStream; remove the key or enable it")
	case !slices.ContainsFunc(p.accounts, func(a Account) bool { return a.JetStream }):
		log.Warn("no account has JetStream, so no stream can be created; add `jetstream: enabled` to an account " +
			"with users in " + p.file.path)
	}
	if (o.Debug || o.Trace) && !log.Core().Enabled(zap.DebugLevel) {
		log.Warn(`"debug" and "trace" in ` + p.file.path + " have no effect without --log-level debug")
	}
}
