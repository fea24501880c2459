package differential

import (
	"fmt"
	"strings"
)

// A profile is a configuration file for both servers, and the way in which the client uses them.
type profile struct {
	name    string
	config  string // see servers.start
	user    string // with the password "secret"
	tls     bool   // the handshake comes first
	prefix  string // replaces $JS.API. in requests
	imports bool   // the client is in another account than the streams
	large   bool   // some payloads come close to max_payload
}

// PlainProfile is the name of the profile without accounts, TLS or quotas.
const PlainProfile = "plain"

const (
	password     = "secret"
	importPrefix = "JS.owner.API."
	// storage gives both servers the same limits; JetStream would derive its own from the machine.
	storage = "max_mem: 256MB, max_file: 1GB"
)

func profiles() []profile {
	return []profile{
		{name: PlainProfile, config: "jetstream {" + storage + "}"},
		{
			// The requests pass only if they are mapped before the permissions are checked.
			name: "domain", user: "app", prefix: "$JS.hub.API.", config: `
jetstream { domain: hub, ` + storage + ` }
authorization { users: [{user: app, password: secret, permissions { publish { deny: "$JS.hub.>" } }}] }`,
		},
		{
			name: "imports", imports: true, user: "app", prefix: importPrefix, config: `
jetstream {` + storage + `}
accounts {
  OWNER {
    jetstream: enabled
    exports: [
      {service: "$JS.API.>", response_type: stream}, {service: "$JS.ACK.>", response_type: stream}
      {service: "s.>"}, {service: "t.>"}, {service: "w.>"}, {service: "k.>"}, {service: "timed.>"}
      {stream: "$JS.EVENT.>"}
    ]
  }
  APP {
    users: [{user: app, password: secret}]
    imports: [
      {service: {account: OWNER, subject: "$JS.API.>"}, to: "` + importPrefix + `>"}
      {service: {account: OWNER, subject: "$JS.ACK.>"}}, {stream: {account: OWNER, subject: "$JS.EVENT.>"}}
      {service: {account: OWNER, subject: "s.>"}}, {service: {account: OWNER, subject: "t.>"}}
      {service: {account: OWNER, subject: "w.>"}}, {service: {account: OWNER, subject: "k.>"}}
      {service: {account: OWNER, subject: "timed.>"}}
    ]
  }
}`,
		},
		{
			name: "tls-mappings", tls: true, config: `
jetstream {` + storage + `}
tls { cert_file: PEM, key_file: PEM, ca_file: PEM, verify_and_map: true, handshake_first: true, timeout: 30 }
authorization { users: [{user: "` + certUser + `"}] }
mappings { "s.b": "s.a", "t.*": "t.{{wildcard(1)}}.x", "w.c": "s.c", "nobody.home": "k.a" }`,
		},
		{
			name: "quotas", user: "app", config: `
jetstream { ` + storage + `, limits { max_request_batch: 50, duplicate_window: "1m" } }
accounts {
  APP {
    jetstream { max_streams: 2, max_consumers: 2, max_ack_pending: 500, max_file: 10MB, max_mem: 10MB }
    users: [{user: app, password: secret}]
  }
}`,
		},
		{name: "large", large: true, config: "jetstream {" + storage + "}"},
	}
}

// Profiles lists the names that Suite.Profile accepts, PlainProfile first.
func Profiles() []string {
	var names []string
	for _, p := range profiles() {
		names = append(names, p.name)
	}
	return names
}

func findProfile(name string) (profile, error) {
	for _, p := range profiles() {
		if p.name == name {
			return p, nil
		}
	}
	return profile{}, fmt.Errorf("unknown profile %q; there are %s", name, strings.Join(Profiles(), ", "))
}

// subject returns the subject that the client publishes to. Unknown API subjects keep their prefix, because a domain
// does not map them.
func (p *profile) subject(subject string) string {
	rest, ok := strings.CutPrefix(subject, apiPrefix)
	if ok && p.prefix != "" &&
		(rest == "INFO" || strings.HasPrefix(rest, "STREAM.") || strings.HasPrefix(rest, "CONSUMER.")) {
		return p.prefix + rest
	}
	return subject
}
