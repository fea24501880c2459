package hub

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/conf"
	"github.com/nats-io/nats-server/v2/server"
)

// JetStream is what the configuration file says about JetStream for the whole server.
type JetStream struct {
	// Configured reports whether the file has a jetstream setting at all.
	Configured bool
	// Enabled is that setting; false without one.
	Enabled bool
	// Domain is jetstream.domain, else the domain that follows from Config, or empty.
	Domain string
	// Settings is the jetstream block as parsed (values: string, bool, int64, float64, list, block); nil if
	// it is not a block. It may hold keys that mean nothing here, store_dir for example.
	Settings map[string]any
}

// Account is one account the hub serves.
type Account struct {
	// Name of the account. Without accounts in the configuration there is one, named $G.
	Name string
	// JetStream reports whether clients of the account may use JetStream, by nats-server's rules: an
	// account says so by its jetstream key; $G is on if it is the only one; nothing is on if the server's
	// key says disabled.
	JetStream bool
	// Limits is the account's jetstream block as parsed (max_memory, max_store …); nil if none.
	Limits map[string]any
	// Imports are the local subjects of service imports that overlap with $JS.API.> (or the domain's prefix).
	// A request on one of them is answered by the account it is imported from.
	Imports []string
	// MaxPayload is the account's own limit on the size of a message, 0 if it has none.
	MaxPayload int
}

// file is a parsed configuration file.
type file struct {
	path string
	raw  map[string]any  // after strip: what is rendered
	opts *server.Options // nats-server's own reading of the untouched file; never given to a server
	js   JetStream
	accs map[string]accountFacts

	warnings []string
}

// accountFacts is what is read from the account's block and not from server.Options.
type accountFacts struct {
	jetStream  bool
	limits     map[string]any
	imports    []string
	ackImports []string
	maxPayload int
	maxConns   int // with our own connection; 0 without a limit
}

// readFile parses the file at path; without one it returns an empty configuration. domain applies unless the file
// names one.
func readFile(path, domain string) (*file, error) {
	f := &file{path: path, raw: map[string]any{}, opts: &server.Options{}, accs: map[string]accountFacts{}}
	f.js.Domain = domain
	if path == "" {
		return f, nil
	}
	var err error
	f.raw, err = parseBounded(path, conf.ParseFileWithChecks)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(f.rejectJWT(), f.checkJetStreamKeys()); err != nil {
		return nil, err
	}
	warnings, err := splitWarnings(f.opts.ProcessConfigFile(path))
	if err != nil {
		return nil, fileError(path, f.nameKeys(err))
	}
	for _, w := range warnings {
		f.warnings = append(f.warnings, w.Error())
	}
	f.noteIgnored()
	f.strip()
	return f, cmp.Or(f.rejectUnsupported(), f.rejectLateFailures(), f.rejectAccounts())
}

// splitWarnings separates the warnings in the result of nats-server's parser from its errors.
func splitWarnings(result error) ([]error, error) {
	var list interface {
		Errors() []error
		Warnings() []error
	}
	if errors.As(result, &list) {
		return list.Warnings(), errors.Join(list.Errors()...)
	}
	return nil, result
}

// fileError names the file, if nats-server's error does not do so itself.
func fileError(path string, err error) error {
	if text := err.Error(); strings.Contains(text, utf8BOM) || strings.Contains(text, `\ufeff`) {
		err = fmt.Errorf("%w; save included files as UTF-8 without a byte order mark", err)
	}
	if strings.Contains(err.Error(), path) { // also without a file
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return fmt.Errorf("%w: %s: %w", ErrConfig, path, err)
}

// strip reads and disables the jetstream keys, reads the account facts and makes room for our connections. The keys
// stay, so that render has a place for the references to variables that only they used.
func (f *file) strip() {
	if k, v, ok := lookup(f.raw, "jetstream"); ok {
		f.js.Configured = true
		f.js.Enabled, f.js.Settings = enabled(v)
		if _, d, ok := lookup(f.js.Settings, "domain"); ok {
			domain, _ := d.(string)
			f.js.Domain = cmp.Or(domain, f.js.Domain)
		}
		f.raw[k] = false
	}
	accounts := ownBlock(f.raw, "accounts")
	for name, v := range accounts {
		acc, ok := plain(v).(map[string]any)
		if !ok || isVariable(v) {
			continue
		}
		acc = maps.Clone(acc) // see ownBlock
		accounts[name] = acc
		var facts accountFacts
		if k, v, ok := lookup(acc, "jetstream"); ok {
			facts.jetStream, facts.limits = enabled(v)
			acc[k] = false
		}
		facts.imports, facts.ackImports = f.apiImports(acc), serviceImports(acc, "$JS.ACK.>", "$JS.FC.>")
		if limits := ownBlock(acc, "limits"); limits != nil {
			if _, v, ok := lookup(limits, "max_payload", "max_pay"); ok {
				n, _ := v.(int64)
				facts.maxPayload = int(n)
			}
			addOne(limits, "max_connections", "max_conn")
			addOne(limits, "max_leafnodes", "max_leafs")
			if _, v, ok := lookup(limits, "max_connections", "max_conn"); ok {
				n, _ := v.(int64)
				facts.maxConns = max(int(n), 0)
			}
		}
		f.accs[name] = facts
	}
}

// ownBlock replaces a block by a copy and returns that, or nil. Through a variable, several keys may share one block.
func ownBlock(m map[string]any, name string) map[string]any {
	key, v, _ := lookup(m, name)
	block, ok := v.(map[string]any)
	if !ok {
		return nil
	}
	block = maps.Clone(block)
	m[key] = block
	return block
}

// addOne raises a limit, if there is one, by one: our own connection.
func addOne(limits map[string]any, names ...string) {
	if k, v, ok := lookup(limits, names...); ok {
		if n, ok := v.(int64); ok && n >= 0 {
			limits[k] = n + 1
		}
	}
}

// enabled reads the value of a jetstream key as nats-server does: a bool, a word, or a block of settings.
func enabled(v any) (bool, map[string]any) {
	switch x := v.(type) {
	case bool:
		return x, nil
	case string:
		return strings.EqualFold(x, "enabled") || strings.EqualFold(x, "enable"), nil
	case map[string]any:
		block, _ := unwrap(x).(map[string]any)
		if _, e, ok := lookup(block, "enabled", "enable"); ok {
			on, _ := e.(bool)
			return on, block
		}
		return true, block
	default:
		return false, nil
	}
}

// apiImports lists the local subjects of the account's service imports that overlap with the JetStream API.
func (f *file) apiImports(acc map[string]any) []string {
	if f.js.Domain == "" {
		return serviceImports(acc, "$JS.API.>")
	}
	return serviceImports(acc, "$JS.API.>", "$JS."+f.js.Domain+".API.>")
}

// serviceImports lists the local subjects of the account's service imports that overlap with one of the patterns.
func serviceImports(acc map[string]any, patterns ...string) []string {
	_, v, _ := lookup(acc, "imports")
	list, _ := v.([]any)
	var out []string
	for _, e := range list {
		entry, _ := plain(e).(map[string]any)
		service := lookupMap(entry, "service")
		if service == nil {
			continue
		}
		_, subject, _ := lookup(service, "subject")
		if _, to, ok := lookup(entry, "to"); ok {
			subject = to
		}
		s, ok := subject.(string)
		if !ok {
			continue
		}
		if slices.ContainsFunc(patterns, func(pattern string) bool { return overlap(s, pattern) }) {
			out = append(out, s)
		}
	}
	slices.Sort(out)
	return out
}

// overlap reports whether some subject matches both patterns.
func overlap(a, b string) bool {
	at, bt := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(at), len(bt)) {
		switch {
		case at[i] == ">" || bt[i] == ">":
			return true
		case at[i] != bt[i] && at[i] != "*" && bt[i] != "*":
			return false
		}
	}
	return len(at) == len(bt)
}

// has reports whether the block sets one of names.
func has(m map[string]any, names ...string) bool {
	_, _, ok := lookup(m, names...)
	return ok
}
