package gateway

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"
	"unicode"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// readOptions returns the headers that a request's options give its job, except the ID and the tenant.
// The server validates their values.
func (x *exchange) readOptions() (map[string]string, error) {
	options, err := x.readFixedHeaders()
	if err != nil {
		return nil, err
	}
	for name := range x.request.Header {
		isOption := isJobOption(name) || name == headerTTL
		if isOption && name != jsapi.HdrJobID && name != jsapi.HdrJobTenant {
			options[name] = x.option(name)
		}
	}
	for parameter, values := range x.query {
		switch name := optionParameters[parameter]; {
		case name == "":
		case options[name] != "":
			return nil, invalid("give either the parameter %s or the header %s", parameter, name)
		case !isHeaderValue(values[0]):
			return nil, invalid("the parameter %s cannot have control characters or surrounding spaces", parameter)
		default:
			options[name] = values[0]
		}
	}
	if x.checkDurations() != nil { // only a link gets here, whose holder cannot correct it
		options[jsapi.HdrKeepMeaning] = "true"
	}
	if text := options[headerTTL]; text != "" {
		ttl, err := jsapi.ParseDuration(text)
		if err != nil {
			return nil, invalid("%s and the parameter ttl take a duration such as 90s or 2d", headerTTL)
		}
		delete(options, headerTTL)
		options["Nats-TTL"] = ttl.String()
	}
	if field := x.query.Get("key_field"); field != "" {
		options[jsapi.HdrJobKey], err = x.readKey(field, options[jsapi.HdrJobKey])
	}
	return options, err
}

// checkDurations rejects an ambiguous duration in the parameters or the headers.
func (x *exchange) checkDurations() error {
	err := cmp.Or(duration.Check(x.query.Get("wait")), duration.Check(x.query.Get("ttl")),
		duration.Check(x.option(headerTTL)))
	for parameter, values := range x.query {
		err = cmp.Or(err, jsapi.CheckDurationHeader(optionParameters[parameter], values[0]))
	}
	for _, name := range jsapi.DurationHeaders() {
		err = cmp.Or(err, jsapi.CheckDurationHeader(name, x.option(name)))
	}
	if err != nil {
		return invalid("%s", err.Error())
	}
	return nil
}

func (x *exchange) readKey(field, fallback string) (string, error) {
	key := cmp.Or(x.findField(field), fallback)
	if key == "" {
		return "", x.unreadableBody("the body has no key in %.64q; add the parameter key for requests without one", field)
	}
	if !isName(key) {
		return "", invalidName("the key")
	}
	return key, nil
}

// readFixedHeaders reads the parameter that carries the own headers of a task.
func (x *exchange) readFixedHeaders() (map[string]string, error) {
	headers := map[string]string{}
	if !x.query.Has("fixed_headers") {
		return headers, nil
	}
	if json.Unmarshal([]byte(x.query.Get("fixed_headers")), &headers) != nil || headers == nil {
		return nil, invalid(`fixed_headers must be a JSON object of strings, such as {"X-Source":"shop"}`)
	}
	for name, value := range headers {
		if !headerName.MatchString(name) || isReserved(http.CanonicalHeaderKey(name)) || !isHeaderValue(value) {
			return nil, invalid("fixed_headers cannot set %.64q; give a header of your own, with one line of text", name)
		}
	}
	return headers, nil
}

func isHeaderValue(text string) bool {
	return !strings.ContainsFunc(text, unicode.IsControl) && strings.Trim(text, " ") == text
}
