package gateway

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// outcomePlaceholder in the URL of a redirect is replaced with one of these outcomes, or with the reason of an error.
const (
	outcomePlaceholder = "{outcome}"
	outcomeStored      = "stored"
	outcomeDuplicate   = "duplicate"
	outcomeEnded       = "ended"
)

// checkSignedReply checks the parameters with which a link replaces the JSON of a reply.
func (x *exchange) checkSignedReply() error {
	hasReply, hasRedirect := x.query.Has("reply"), x.query.Has("redirect")
	switch {
	case hasReply && hasRedirect:
		return invalid("a link takes either reply or redirect")
	case x.wait > 0 && (hasReply || hasRedirect || x.query.Has("echo_field")):
		return invalid("a link with reply, redirect or echo_field cannot show a result; leave wait out")
	case x.query.Has("reply_type") && (!hasReply || !slices.Contains(replyTypes, x.query.Get("reply_type"))):
		return invalid("reply_type needs the parameter reply, and is one of %s", strings.Join(replyTypes, ", "))
	case hasRedirect && !isWebAddress(x.query.Get("redirect")):
		return invalid("redirect must be a whole URL, such as https://app.example.com/orders/17")
	}
	return nil
}

func isWebAddress(text string) bool {
	address, err := url.Parse(text)
	return err == nil && address.Host != "" && (address.Scheme == "https" || address.Scheme == "http")
}

// findChallenge returns the value that the sender wants to have echoed, or "".
func (x *exchange) findChallenge() string {
	if !x.query.Has("echo_field") {
		return ""
	}
	return x.findField(x.query.Get("echo_field"))
}

// replyToChallenge reports whether the request was only a challenge. One that has an ID is an event, and is also stored.
func (x *exchange) replyToChallenge() bool {
	x.challenge = x.findChallenge()
	if x.challenge == "" || x.findSendersID() != "" {
		return false
	}
	x.replyText("text/plain", x.challenge)
	return true
}

// replyStored confirms a job, a signal or a message, in the form that the link asks for.
func (x *exchange) replyStored(status int, view any, isDuplicate bool) {
	switch {
	case x.challenge != "":
		x.replyText("text/plain", x.challenge)
	case x.query.Has("reply"):
		x.replyText(cmp.Or(x.query.Get("reply_type"), "text/plain"), x.query.Get("reply"))
	case !x.query.Has("redirect"):
		x.replyJSON(status, view)
	case isDuplicate:
		x.redirect(outcomeDuplicate)
	default:
		x.redirect(outcomeStored)
	}
}

func (x *exchange) replyText(mediaType, text string) {
	x.writer.Header().Set("X-Content-Type-Options", "nosniff")
	x.reply(http.StatusOK, mediaType+"; charset=utf-8", []byte(text))
}

// redirectsErrors reports whether the application's page can tell an error from a success.
func (x *exchange) redirectsErrors() bool {
	address := x.query.Get("redirect")
	return x.link != nil && strings.Contains(address, outcomePlaceholder) && isWebAddress(address)
}

func (x *exchange) redirect(outcome string) {
	x.writer.Header().Set("Location", strings.ReplaceAll(x.query.Get("redirect"), outcomePlaceholder, outcome))
	x.reply(http.StatusSeeOther, "", nil)
}
