package gateway

import (
	"time"
)

const (
	// A link that lasts at least longLifetime expires soon in the last quarter of its life, but at most for maxNotice.
	longLifetime, maxNotice = 24 * time.Hour, 30 * 24 * time.Hour
	expiryLogInterval       = time.Hour
)

// describeLink leaves out the query, which would permit the request, and the job, so that similar links share a log line.
func (x *exchange) describeLink() string {
	if x.route.name == "enqueue" {
		return "the task " + x.segments[2] + " of " + x.segments[0]
	}
	return x.route.name + " requests to " + x.segments[0]
}

// reportLinkRejection notifies the operator, because a webhook's sender may drop its event without notifying anybody.
func (x *exchange) reportLinkRejection(p *problemError) {
	x.metrics.linkRejections.WithLabelValues(x.route.name).Inc()
	link := x.describeLink()
	x.log.printEvery(logInterval, p.Reason+link,
		"Warning: a correctly signed link for %s was rejected with %d (%s): %s.", link, p.Status, p.Reason, p.Detail)
}

func (x *exchange) reportExpiringLink() {
	lifetime := x.link.Expires.Sub(x.link.Issued)
	if lifetime < longLifetime || time.Until(x.link.Expires) > min(lifetime/4, maxNotice) {
		return
	}
	x.metrics.expiringLinks.WithLabelValues(x.route.name).Inc()
	link := x.describeLink()
	x.log.printEvery(expiryLogInterval, link, "Warning: a link for %s is in use, and expires at %s; sign a new one.",
		link, x.link.Expires.UTC().Format(time.RFC3339))
}
