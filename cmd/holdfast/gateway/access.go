package gateway

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (x *exchange) isSigned() bool { return x.query.Has("signature") }

// replyToPreflight permits any request, so that a page can also read why its link has failed.
func (x *exchange) replyToPreflight() {
	header := x.writer.Header()
	header.Set("Access-Control-Allow-Methods", "GET, POST, DELETE")
	header.Set("Access-Control-Allow-Headers", "*, Authorization")
	header.Set("Access-Control-Max-Age", "3600")
	x.writeHeader(http.StatusNoContent, "")
}

// checkOrigin accepts a valid link from anywhere, and other requests unless another site's page has sent them. Unlike
// http.CrossOriginProtection, it also rejects GET.
func (x *exchange) checkOrigin() error {
	if x.isSigned() {
		return x.checkLink()
	}
	site, origin := x.request.Header.Get("Sec-Fetch-Site"), x.request.Header.Get("Origin")
	_, originHost, _ := strings.Cut(origin, "://")
	switch {
	case site == "same-origin", site == "none", site == "" && origin == "", site == "" && originHost == x.request.Host:
		return nil
	default:
		return newProblem(http.StatusForbidden, "cross_site", "a page of another origin needs a signed link")
	}
}

func (x *exchange) checkLink() (err error) {
	signed := signedlink.WithoutIgnored(x.uri)
	x.link, err = x.secrets.Verify(x.route.method, signed)
	if err != nil {
		return newProblem(http.StatusForbidden, "link_invalid", "%v", err)
	}
	if signed != x.uri {
		_, query, _ := strings.Cut(signed, "?")
		x.query, _ = url.ParseQuery(query) // parseTarget has checked it
	}
	if err := x.checkExpiry(); err != nil {
		return err
	}
	x.reportExpiringLink()
	return nil
}

func (x *exchange) checkExpiry() error {
	if x.link == nil || time.Now().Before(x.link.Expires) {
		return nil
	}
	return newProblem(http.StatusForbidden, "link_expired", "the link expired at %s; ask for a new one",
		x.link.Expires.UTC().Format(time.RFC3339))
}

// logIn finds the request's session.
func (x *exchange) logIn() error {
	login, err := x.readLogin()
	if err != nil {
		return err
	}
	x.session, err = x.pool.Acquire(login)
	if err != nil || x.link != nil || x.session.Authenticated {
		return err
	}
	// Any site can point its name at this address, and a server without users also accepts a made-up password.
	host := strings.TrimSuffix((&url.URL{Host: x.request.Host}).Hostname(), ".")
	isHost := func(name string) bool { return strings.EqualFold(name, host) }
	if net.ParseIP(host) != nil || isHost("localhost") || slices.ContainsFunc(x.config.AllowHost, isHost) {
		return nil
	}
	return newProblem(http.StatusForbidden, "foreign_host", `NATS needs no login, so the host name %.255q is rejected; `+
		`use localhost or an IP address, or run "holdfast http" with --allow-host`, host)
}

func (x *exchange) readLogin() (natspool.Login, error) {
	login := natspool.Login{Own: x.link != nil, InboxPrefix: x.option(headerInboxPrefix)}
	prefix := login.InboxPrefix
	isInbox := strings.HasPrefix(prefix, "_INBOX") && isName(prefix) && jsapi.ValidLiteral(prefix)
	if prefix != "" && !isInbox {
		return login, invalid("%s must be a subject that begins with _INBOX, without wildcards", headerInboxPrefix)
	}
	authorization := x.option("Authorization")
	if authorization == "" {
		return login, nil
	}
	if scheme, token, _ := strings.Cut(authorization, " "); strings.EqualFold(scheme, "Bearer") {
		login.Token = strings.TrimSpace(token)
	} else {
		login.User, login.Password, _ = x.request.BasicAuth()
	}
	if login.User+login.Token == "" || !utf8.ValidString(login.User+":"+login.Password+login.Token) {
		return login, natspool.ErrLogin
	}
	return login, nil
}

// confineLink keeps a link to the queue and the job for which it was made, since names, sequences and IDs can be reused.
func (x *exchange) confineLink(ctx context.Context) error {
	if err := x.checkQueueAge(); err != nil || x.link == nil || x.job.ID == "" {
		return err
	}
	job, err := x.readJob(ctx, x.job, 0)
	if err != nil {
		return err
	}
	x.job = jsapi.JobRef{Seq: job.Seq, Follow: true}
	isCovered := func() bool { return x.link.Covers(job.Published.Add(-job.ClockOffset)) }
	if !isCovered() && len(job.RedrivenFrom) > 0 {
		job, err = x.readJob(ctx, jsapi.JobRef{Seq: job.RedrivenFrom[0]}, 0)
	}
	if err == nil && !isCovered() {
		return outdatedLink("job")
	}
	return err
}

func (x *exchange) checkQueueAge() error {
	if x.link == nil {
		return nil
	}
	created, err := x.session.QueueCreated(x.queue)
	if err == nil && !x.link.Covers(created) {
		return outdatedLink("queue")
	}
	return err
}

func outdatedLink(what string) error {
	return newProblem(http.StatusGone, "link_outdated",
		"the %s is younger than the link; make a new link, on a host whose clock is right", what)
}
