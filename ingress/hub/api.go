package hub

import (
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// Imported reports whether a service import of the account, as of the last reload, takes a JetStream API or ack subject to
// another account. That account replies, so this one must not.
func (h *Hub) Imported(account, subject string) bool {
	return matchesAny((*h.imports.Load())[account], subject)
}

// Delegates reports whether an account without JetStream leaves the whole API to another account or domain, so that
// not even an error may be replied in it. That is true of every account if the file disables JetStream.
func (h *Hub) Delegates(account string) bool { return h.plan.delegates(account) }

func (p *plan) delegates(account string) bool {
	i := slices.IndexFunc(p.accounts, func(a Account) bool { return a.Name == account })
	if i < 0 || p.accounts[i].JetStream {
		return false
	}
	_, elsewhere := p.file.opts.JsAccDefaultDomain[account]
	disabled := p.file.js.Configured && !p.file.js.Enabled
	return disabled || elsewhere || matchesAny(p.accounts[i].Imports, "$JS.API.INFO")
}

func matchesAny(filters []string, subject string) bool {
	return slices.ContainsFunc(filters, func(f string) bool { return server.SubjectMatchesFilter(subject, f) })
}

// apiImports returns Account.Imports, and the imports of ack and flow control subjects, by account.
func (p *plan) apiImports() *map[string][]string {
	imports := make(map[string][]string)
	for _, a := range p.accounts {
		imports[a.Name] = slices.Concat(a.Imports, p.file.accs[a.Name].ackImports)
	}
	return &imports
}

// mapDomain maps the domain's API subjects to the plain ones in each account, as JetStream does. nats-server checks
// permissions after mappings, so a permission on $JS.API covers both forms. The mappings are part of the options, so
// no request can pass between a reload and their return.
func (p *plan) mapDomain(o *server.Options) error {
	domain := p.file.js.Domain
	if domain == "" {
		return nil
	}
	if accountOf(o, globalAccount) == nil {
		o.Accounts = append(o.Accounts, server.NewAccount(globalAccount)) // as the parser does for top-level mappings
	}
	for _, a := range o.Accounts {
		if _, served := p.clients[a.Name]; !served || p.delegates(a.Name) {
			continue
		}
		own := p.file.mappings(a.Name)
		for _, m := range []struct{ prefix, subject string }{
			{"$JS.API.", "INFO"},
			{"$JS.API.", "STREAM.>"},
			{"$JS.API.", "CONSUMER.>"},
			{"$JS.API.", "DIRECT.>"},
			{"$JS.API.", "JOB.>"},
			{"$JS.API.", "META.>"},
			{"$JS.API.", "SERVER.>"},
			{"$JS.API.", "ACCOUNT.>"},
			{"", "$KV.>"},
			{"", "$OBJ.>"},
		} {
			from := "$JS." + domain + ".API." + m.subject
			if _, taken := own[from]; taken {
				continue
			}
			if err := a.AddMapping(from, m.prefix+m.subject); err != nil {
				return p.file.reject("jetstream.domain", fmt.Sprintf("cannot map %s: %v", from, err))
			}
		}
	}
	return nil
}

// mappings returns the mappings block of an account, by source subject.
func (f *file) mappings(account string) map[string]any {
	block := f.raw
	if account != globalAccount {
		block, _ = plain(lookupMap(f.raw, "accounts")[account]).(map[string]any)
	}
	return lookupMap(block, "mappings", "maps")
}
