package holdfast

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	minLinkSecret   = 32
	replyParameters = " reply reply_type echo_field redirect"
)

// linkRoutes returns the parameters of each route of the gateway.
func linkRoutes() map[string]string {
	return map[string]string{
		"POST tasks/*": "tenant wait id_header id_field id_prefix key_field headers fixed_headers body_field " +
			"time_field decode after backoff batch delay deliver_at failure_task key max_attempts max_delay " +
			"labels on_failure priority replace reuse_id timeout ttl unique" + replyParameters,
		"GET jobs/*":             "tenant wait",
		"DELETE jobs/*":          "tenant",
		"POST jobs/*/signals/*":  "tenant value decode" + replyParameters,
		"POST jobs/*/messages/*": "tenant value decode id_header id_field id_prefix" + replyParameters,
		"POST asks/*":            "tenant value decode" + replyParameters,
		"GET jobs/*/events":      "tenant topics after",
	}
}

// A LinkSigner makes signed links for `holdfast http`, without a connection. Anyone who has a link can make its request
// until it expires. A LinkSigner is safe for concurrent use.
type LinkSigner struct {
	base string
	mac  func(text string) []byte // holds the secret, which fmt therefore cannot print
}

// NewLinkSigner takes the gateway's public URL, such as https://jobs.example.com, and its link secret. Of two secrets that
// are separated by white space, the first signs.
func NewLinkSigner(gateway, secret string) (*LinkSigner, error) {
	base, err := url.Parse(gateway)
	isWeb := err == nil && (base.Scheme == "http" || base.Scheme == "https")
	if !isWeb || base.Host == "" || strings.ContainsAny(gateway, "?#@ ") {
		return nil, invalidf("the gateway's URL must look like https://jobs.example.com, without a login or a query")
	}
	secrets := strings.Fields(secret)
	if len(secrets) == 0 || len(secrets[0]) < minLinkSecret {
		return nil, invalidf("the link secret needs at least %d characters; `holdfast secret new` makes one", minLinkSecret)
	}
	return &LinkSigner{base: strings.TrimRight(gateway, "/"), mac: func(text string) []byte {
		hash := hmac.New(sha256.New, []byte(secrets[0]))
		hash.Write([]byte(text))
		return hash.Sum(nil)
	}}, nil
}

// Sign returns a link for one request. The path has the unescaped segments below /v1/queues, such as "MAIL", "ids", an ID
// and "events". The query may be nil. Sign a job's links after enqueueing it, because a link does not reach a later job.
func (s *LinkSigner) Sign(method string, path []string, lifetime time.Duration, query url.Values) (string, error) {
	switch {
	case s.mac == nil:
		return "", invalidf("the LinkSigner has no secret; make it with NewLinkSigner")
	case !slices.Contains([]string{"GET", "POST", "DELETE"}, method):
		return "", invalidf("a link's method must be GET, POST or DELETE, not %.100q", method)
	case len(path) < 3 || !slices.Contains([]string{"tasks", "jobs", "ids", "asks"}, path[1]):
		return "", invalidf(`a link's path must begin with a queue, then "tasks", "jobs", "ids" or "asks", and a name`)
	case lifetime < time.Second:
		return "", invalidf("a link's lifetime must be at least a second, not %v", lifetime)
	}
	var target strings.Builder
	target.WriteString("/v1/queues")
	for _, segment := range path {
		if segment == "" || segment == "." || segment == ".." {
			return "", invalidf("a link's path cannot have the segment %q", segment)
		}
		target.WriteString("/" + escapeForLink(segment))
	}
	parameters, err := encodeLinkQuery(query)
	if err := cmp.Or(err, checkLinkRoute(method, path, query)); err != nil {
		return "", err
	}
	now := time.Now().Unix()
	fmt.Fprintf(&target, "?%sissued=%d&expires=%d", parameters, now, now+int64(lifetime/time.Second))
	return fmt.Sprintf("%s%s&signature=%x", s.base, &target, s.mac(method+" "+target.String())), nil
}

// checkLinkRoute rejects a link that the gateway would reject, because that would show only when somebody uses it.
func checkLinkRoute(method string, path []string, query url.Values) error {
	parts := slices.Clone(path[1:])
	for i := 1; i < len(parts); i += 2 {
		parts[i] = "*"
	}
	if parts[0] == "ids" {
		parts[0] = "jobs"
	}
	route := method + " " + strings.Join(parts, "/")
	routes := linkRoutes()
	if routes[route] == "" {
		return invalidf("the gateway has no route %.100s; its routes are %s", route,
			strings.Join(slices.Sorted(maps.Keys(routes)), ", "))
	}
	known := append(strings.Fields(routes[route]), "ignore_parameters")
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(known, name) {
			return invalidf("a link for %s has no parameter %.100s; it takes %s", route, name, strings.Join(known, ", "))
		}
	}
	return nil
}

// optionHeader captures the part of a header that names its parameter, such as max_attempts for Holdfast-Max-Attempts.
var optionHeader = regexp.MustCompile(`^(?:x-holdfast|holdfast|nats)-(.+)`)

// SignLink returns a link that enqueues jobs of the task, with the task's options. The query may be nil. It has further
// parameters, which override those options. The queue must exist already.
func (t *Task[A, R]) SignLink(signer *LinkSigner, lifetime time.Duration, query url.Values) (string, error) {
	if t.template.err != nil {
		return "", t.template.err
	}
	parameters, ownHeaders := url.Values{}, map[string]string{}
	for _, h := range t.template.headers {
		if option := optionHeader.FindStringSubmatch(strings.ToLower(h.name)); option != nil {
			parameters.Set(strings.ReplaceAll(option[1], "-", "_"), h.value)
		} else {
			ownHeaders[h.name] = h.value
		}
	}
	if parameters.Has("id") {
		return "", invalidf("all jobs of the link would have the task's ID; remove it, and give id_field or id_header")
	}
	if len(ownHeaders) > 0 {
		encoded, _ := json.Marshal(ownHeaders) // it has only strings
		parameters.Set("fixed_headers", string(encoded))
	}
	maps.Copy(parameters, query)
	return signer.Sign("POST", []string{t.template.Queue, "tasks", t.template.Task}, lifetime, parameters)
}

// encodeLinkQuery returns the sorted parameters, each followed by an ampersand.
func encodeLinkQuery(query url.Values) (string, error) {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(query)) {
		values := query[name]
		isList := name == "topics" || name == "headers"
		switch {
		case name == "issued" || name == "expires" || name == "signature":
			return "", invalidf("the signer sets the parameter %s; leave it out", name)
		case len(values) == 0 || slices.Contains(values, ""):
			return "", invalidf("the link's parameter %.100q is empty; give a value, or leave it out", name)
		case isList && strings.Contains(strings.Join(values, ""), ","):
			return "", invalidf("a name in the link's %s has a comma; give each name as a value of its own", name)
		case !isList && len(values) > 1:
			return "", invalidf("the link's parameter %.100q takes only one value", name)
		}
		text.WriteString(escapeForLink(name) + "=" + escapeForLink(strings.Join(values, ",")) + "&")
	}
	return text.String(), nil
}

// escapeForLink leaves only the characters that no browser or proxy encodes.
func escapeForLink(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }
