package quota

import (
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Report returns every byte limit with its usage, in no order.
func (l *Ledger) Report() (all []jsapi.QuotaUsage) {
	limits := l.limits.Load()
	if !limits.boundsAnyBytes() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for k := range kinds {
		all = l.appendServer(all, limits, k)
		for account := range limits.Accounts {
			all = l.appendAccount(all, limits, account, k)
		}
	}
	return all
}

// appendServer adds the server's limit, if it has one. l.mu is held.
func (l *Ledger) appendServer(all []jsapi.QuotaUsage, limits *Limits, k kind) []jsapi.QuotaUsage {
	limit := limits.bytes("", k).server
	if limit < 0 {
		return all
	}
	return append(all, jsapi.QuotaUsage{Setting: k.serverSetting(), Used: l.server.of[k].total(), Limit: limit})
}

// appendAccount adds an account's limit, if it has one. l.mu is held.
func (l *Ledger) appendAccount(all []jsapi.QuotaUsage, limits *Limits, account string, k kind) []jsapi.QuotaUsage {
	limit := limits.bytes(account, k).account
	if limit < 0 {
		return all
	}
	used := l.books(account).of[k].total()
	return append(all, jsapi.QuotaUsage{Account: account, Setting: k.accountSetting(), Used: used, Limit: limit})
}

// Annotate adds the limit that leaves a job queue the least space to its notes, which may be nil. It warns if that limit
// is nearly used up.
func (l *Ledger) Annotate(notes *jsapi.StreamNotes, account string, cfg *jsapi.StreamConfig) *jsapi.StreamNotes {
	limits := l.Limits()
	if cfg == nil || !cfg.IsJobQueue() || !limits.BoundsBytes(account) {
		return notes
	}
	l.mu.Lock()
	all := l.appendAccount(l.appendServer(nil, limits, kindOf(cfg)), limits, account, kindOf(cfg))
	l.mu.Unlock()
	if len(all) == 0 {
		return notes
	}
	tightest := all[0]
	if last := all[len(all)-1]; (last.Limit-last.Used)/chargeOf(1, cfg.Replicas).account < tightest.Limit-tightest.Used {
		tightest = last
	}
	notes = cmp.Or(notes, &jsapi.StreamNotes{IgnoredHeaders: []string{}, Warnings: []string{}})
	notes.Quota = &tightest
	if warning := warningOf(&tightest); warning != "" {
		notes.Warnings = append(notes.Warnings, warning)
	}
	return notes
}

func warningOf(u *jsapi.QuotaUsage) string {
	const remedy = "Remove jobs, dead letters or other messages, or raise the limit."
	switch {
	case u.Used >= u.Limit:
		return fmt.Sprintf("The quota %s is used up, so new jobs are rejected, and stored ones may be delayed. %s",
			u.Setting, remedy)
	case u.Used > u.Limit-u.Limit/10:
		return fmt.Sprintf("The quota %s is over 90%% used, and rejects the jobs that do not fit. %s", u.Setting, remedy)
	}
	return ""
}
