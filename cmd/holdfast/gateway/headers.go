package gateway

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// These request headers are spelled as net/http stores them.
const (
	headerIdempotencyKey = "Idempotency-Key"
	headerInboxPrefix    = "Holdfast-Inbox-Prefix"
	headerTenantToken    = "Holdfast-Tenant-Token"
	headerTTL            = "Holdfast-Ttl"
)

var headerName = regexp.MustCompile(`^[\w-]{1,128}$`)

// option returns a header that links ignore.
func (x *exchange) option(name string) string {
	if values := x.request.Header[name]; len(values) > 0 && x.link == nil {
		return values[0]
	}
	return ""
}

// isReserved reports whether the server may act on a header, whose name is in canonical form.
func isReserved(name string) bool {
	return slices.ContainsFunc([]string{"Holdfast-", "X-Holdfast-", "Nats-", "Kv-"},
		func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// isJobOption leaves out the header for children, since a caller holds no lease.
func isJobOption(name string) bool {
	return isReserved(name) && name != jsapi.HdrJobParent && jsapi.JobHeaderAccepts(name) != ""
}

// checkHeaders rejects the options that would otherwise be ignored.
func (x *exchange) checkHeaders() error {
	if x.link != nil {
		return nil
	}
	for name, values := range x.request.Header {
		general := name == headerIdempotencyKey || name == headerInboxPrefix || name == jsapi.HdrJobTenant
		if !general && !isReserved(name) {
			continue
		}
		ofEnqueue := isJobOption(name) || name == headerTTL || name == headerTenantToken
		if !general && (!ofEnqueue || x.route.name != "enqueue") {
			return invalid("this route does not take the header %.64s; /v1/openapi.json lists its options", name)
		}
		if len(values) > 1 || values[0] == "" || !utf8.ValidString(values[0]) {
			return invalid("give the header %s once, with a value in UTF-8", name)
		}
	}
	return nil
}

// jobHeaders returns the header lines of a new job. net/http has rejected values with line breaks.
func (x *exchange) jobHeaders() (string, error) {
	var lines strings.Builder
	add := func(name, value string) {
		if value != "" {
			lines.WriteString(name + ": " + value + "\r\n")
		}
	}
	id, err := x.readID()
	if err != nil {
		return "", err
	}
	add(jsapi.HdrJobID, id)
	add(jsapi.HdrJobTenant, x.tenant)
	add("traceparent", x.option("Traceparent"))
	add("tracestate", x.option("Tracestate"))
	options, err := x.readOptions()
	if err != nil {
		return "", err
	}
	for name, value := range options {
		add(name, value)
	}
	for _, name := range x.listParameter("headers") {
		if err := x.checkForwarded(name); err != nil {
			return "", err
		}
		add(name, strings.ToValidUTF8(strings.Join(x.request.Header.Values(name), ", "), "\ufffd"))
		if lines.Len() > maxHeaderBytes {
			return "", invalid("the job's headers exceed %d bytes; forward fewer", maxHeaderBytes)
		}
	}
	return lines.String(), nil
}

func (x *exchange) listParameter(name string) []string {
	if !x.query.Has(name) {
		return nil
	}
	return strings.Split(x.query.Get(name), ",")
}

func (x *exchange) checkForwarded(name string) error {
	canonical := http.CanonicalHeaderKey(name)
	isLogin := canonical == "Authorization" && x.link == nil
	if !headerName.MatchString(name) || isReserved(canonical) || isLogin {
		return invalid("%.64q is not a header that can be passed on; name one such as X-Hub-Signature-256", name)
	}
	return nil
}

// readID returns the ID of a new job or message, or "".
func (x *exchange) readID() (string, error) {
	key, option := x.option(headerIdempotencyKey), x.option(jsapi.HdrJobID)
	header, field, prefix := x.query.Get("id_header"), x.query.Get("id_field"), x.query.Get("id_prefix")
	sources := slices.DeleteFunc([]string{key, option, header, field}, func(source string) bool { return source == "" })
	switch {
	case len(sources) == 0 && prefix == "":
		return "", nil
	case len(sources) != 1:
		return "", invalid("give the ID in exactly one of Idempotency-Key, Holdfast-Id, id_header and id_field")
	case x.link != nil && x.wait > 0:
		return "", invalid("a link cannot both wait and take an ID, because it would show the result of any job")
	case header != "":
		if err := x.checkForwarded(header); err != nil {
			return "", err
		}
	}
	id := cmp.Or(key, option, x.findSendersID())
	if id == "" {
		return "", x.unreadableBody("the request has no ID in %.64q; send a string or a number there", header+field)
	}
	if !isName(prefix + id) {
		return "", invalidName("the ID")
	}
	return prefix + id, nil
}

// findSendersID returns the ID that id_header or id_field names, or "".
func (x *exchange) findSendersID() string {
	if field := x.query.Get("id_field"); field != "" {
		return x.findField(field)
	}
	return x.request.Header.Get(x.query.Get("id_header"))
}
