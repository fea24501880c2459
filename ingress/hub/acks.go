package hub

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// LongAcks reports whether ack subjects in the account must name the domain and the account, which keeps them apart from
// those of a JetStream server behind a leafnode link.
func (h *Hub) LongAcks(account string) bool { return h.plan.file.hasLeafnodes(account) }

// hasLeafnodes reports whether a leafnode link, in either direction, can carry the account's messages.
func (f *file) hasLeafnodes(account string) bool { return f.hasUplink(account) || f.acceptsLeafnodes() }

// domainToken is the domain as long ack subjects name it.
func (f *file) domainToken() string { return cmp.Or(f.js.Domain, "_") }

// extendAckPermissions makes each permission for short ack subjects cover their long form too.
func (p *plan) extendAckPermissions(o *server.Options) {
	extend := func(account *server.Account, perms *server.Permissions) *server.Permissions {
		name := globalAccount
		if account != nil {
			name = account.Name
		}
		if perms == nil || !p.file.hasLeafnodes(name) {
			return perms
		}
		extended := *perms // users share their default permissions
		extended.Publish = p.file.withLongAcks(perms.Publish)
		extended.Subscribe = p.file.withLongAcks(perms.Subscribe)
		return &extended
	}
	for _, u := range o.Users {
		u.Permissions = extend(u.Account, u.Permissions)
	}
	for _, u := range o.Nkeys {
		u.Permissions = extend(u.Account, u.Permissions)
	}
}

func (f *file) withLongAcks(short *server.SubjectPermission) *server.SubjectPermission {
	if short == nil {
		return nil
	}
	extend := func(patterns []string) []string {
		all := slices.Clone(patterns)
		for _, pattern := range patterns {
			all = append(all, f.longAckPatterns(pattern)...)
		}
		return all
	}
	return &server.SubjectPermission{Allow: extend(short.Allow), Deny: extend(short.Deny)}
}

// longAckPatterns returns the long form of the short ack and flow control subjects that a pattern matches.
func (f *file) longAckPatterns(pattern string) (long []string) {
	tokens := strings.Split(pattern, ".")
	if len(tokens) < 3 || tokens[2] == ">" {
		return nil
	}
	// In the short form, the token after the consumer is a number that no permission names.
	if alreadyLong := len(tokens) > 4 && tokens[3] == "*" && tokens[4] != "*" && tokens[4] != ">"; alreadyLong {
		return nil
	}
	for _, prefix := range []string{"$JS.ACK", "$JS.FC"} {
		if overlap(tokens[0]+"."+tokens[1], prefix) {
			long = append(long, prefix+"."+f.domainToken()+".*."+strings.Join(tokens[2:], "."))
		}
	}
	return long
}

// checkAckImports rejects an import that would carry no ack, because a leafnode listener makes ack subjects long.
func (p *plan) checkAckImports() error {
	f := p.file
	if !f.acceptsLeafnodes() || f.js.Domain != "" { // with a domain, the import may be meant for another JetStream
		return nil
	}
	for _, a := range p.accounts {
		imports := f.accs[a.Name].ackImports
		for _, subject := range imports {
			long := f.longAckPatterns(subject)
			covered := func(other string) bool { return overlap(other, long[0]) }
			if len(long) > 0 && !slices.ContainsFunc(imports, covered) {
				return f.reject("accounts."+a.Name+".imports", fmt.Sprintf(
					"%s misses the acks of a node with a leafnode listener; also export and import %s", subject, long[0]))
			}
		}
	}
	return nil
}
