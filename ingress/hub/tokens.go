package hub

import (
	"crypto/subtle"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// nats-server knows one token, and a rotation needs two. Its hook for other logins replaces all of its own checks, such as
// those of pinned certificates and system users. tokenCheck is that hook. It only chooses the token, and then runs the
// server's own checks, which are unexported. Compare the two signatures below at each upgrade of nats-server.

//go:linkname authenticate github.com/nats-io/nats-server/v2/server.(*Server).processClientOrLeafAuthentication
func authenticate(s *server.Server, client unsafe.Pointer, o *server.Options, isReload bool) bool

//go:linkname indexUsers github.com/nats-io/nats-server/v2/server.(*Server).buildNkeysAndUsersFromOptions
func indexUsers(
	s *server.Server, nkeys []*server.NkeyUser, users []*server.User,
) (map[string]*server.NkeyUser, map[string]*server.User)

// tokenSeparator joins the tokens in Options.Authorization, so that a reload changes them with the other options, and checks
// the connected clients again.
const tokenSeparator = "\n"

// A tokenCheck admits the clients that have any of the tokens of Config.ClientTokens.
type tokenCheck struct {
	server *server.Server

	optionsMu *sync.RWMutex
	options   **server.Options

	mu    *sync.RWMutex
	nkeys *map[string]*server.NkeyUser
	users *map[string]*server.User
}

// newServer creates a server that checks the tokens of the plan, if it has any.
func (p *plan) newServer(o *server.Options) (*server.Server, error) {
	if p.tokens == "" {
		return server.NewServer(o)
	}
	check := new(tokenCheck)
	o.CustomClientAuthentication = check // the server keeps it at each reload
	s, err := server.NewServer(o)
	if err != nil {
		return nil, err
	}
	f := fieldsOf(s)
	*check = tokenCheck{
		server: s, optionsMu: field[sync.RWMutex](f, "optsMu"), options: field[*server.Options](f, "opts"),
		mu: field[sync.RWMutex](f, "mu"), nkeys: field[map[string]*server.NkeyUser](f, "nkeys"),
		users: field[map[string]*server.User](f, "users"),
	}
	return s, f.err
}

// Check implements server.Authentication.
func (t *tokenCheck) Check(client server.ClientAuthentication) bool {
	t.optionsMu.RLock()
	options := **t.options
	t.optionsMu.RUnlock()
	options.Authorization = chooseToken(options.Authorization, client.GetOpts().Token)

	t.mu.Lock()
	*t.nkeys, *t.users = indexUsers(t.server, options.Nkeys, options.Users) // a server with a hook skips this
	t.mu.Unlock()
	return authenticate(t.server, reflect.ValueOf(client).UnsafePointer(), &options, false) // isReload is only for JWTs
}

// chooseToken returns the second token if the client has sent it, and otherwise the first.
func chooseToken(tokens, sent string) string {
	first, second, hasSecond := strings.Cut(tokens, tokenSeparator)
	if hasSecond && subtle.ConstantTimeCompare([]byte(second), []byte(sent)) == 1 {
		return second
	}
	return first
}
