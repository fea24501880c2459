package outbox

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"unique"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// holdWaiters keeps the rows of a page from being sent while an earlier member of a batch that they wait for stays in the
// table. The lane does not know all of those: one may be invalid, or have a subject that no queue takes.
func (r *relay) holdWaiters(ctx context.Context, p *page, rows []*row) error {
	batches, last := awaitedBy(rows, p)
	if len(batches) == 0 {
		return nil
	}
	sent := slices.Concat(r.stored, r.kept)
	for _, e := range p.entries {
		sent = append(sent, e.n)
	}
	members, err := r.table.findMembers(ctx, batches, last, sent, r.backlog.crowdedPrefixes(p.lane))
	for _, m := range members {
		if l := r.backlog.laneOf(unique.Make(m.Subject)); l != nil && l.queue != nil && l != p.lane {
			continue
		}
		header := nats.Header{jsapi.HdrJobBatch: {m.Batches}, jsapi.HdrJobTenant: {m.Tenant}}
		newJob(entry{}, &nats.Msg{Subject: m.Subject, Header: header}, p.queue).addNames(p.round.held)
		r.log.Warn(fmt.Sprintf(
			"rows that wait for a batch stay in the table until its member, row %d, is relayed or deleted", m.N))
	}
	return err
}

// awaitedBy returns the batches that rows wait for, and the number of the last such row.
func awaitedBy(rows []*row, p *page) (batches []string, last int64) {
	after := bytes.ToLower([]byte(jsapi.HdrJobAfter))
	for _, row := range rows {
		if p.queue == nil || !bytes.Contains(bytes.ToLower(row.Headers), after) {
			continue
		}
		h, _ := parseHeaders(row.Headers) // an invalid row is not sent
		for name := range strings.SplitSeq(headerValue(h, jsapi.HdrJobAfter), ",") {
			name = strings.TrimSpace(name)
			if name != "" {
				batches, last = append(batches, name), row.N
			}
		}
	}
	return batches, last
}

// crowdedPrefixes returns beginnings of subjects that belong to other lanes with many rows.
func (b *backlog) crowdedPrefixes(except *lane) []string {
	prefixes := []string{}
	for _, l := range b.lanes {
		if l == except || l.queue == nil || len(l.todo)+len(l.waiting) < pageRows {
			continue
		}
		for _, filter := range l.queue.Subjects {
			if strings.HasSuffix(filter, ".>") && !strings.Contains(filter, "*") {
				prefixes = append(prefixes, strings.TrimSuffix(filter, ">"))
			}
		}
	}
	return prefixes
}

// memberPatterns returns LIKE patterns, of which the headers of each member of the batches match at least one.
func memberPatterns(batches []string) (patterns []string) {
	const maxPatterns = 32 // more cost as much as they save
	for _, name := range slices.Compact(slices.Sorted(slices.Values(batches))) {
		if i := strings.IndexFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == '\\' }); i >= 0 {
			name = name[:i] // JSON may escape the rest
		}
		patterns = append(patterns, "%"+name+"%")
	}
	if len(patterns) > maxPatterns {
		return []string{"%"}
	}
	return patterns
}

// A member stands for the rows with the same subject, batches and tenant. N is the first of them.
type member struct {
	N                        int64
	Subject, Batches, Tenant string
}

// findMembers returns the rows before a number that are members of one of the batches, except some. It searches the text of
// the headers, which may not be valid JSON. That is slow, so cheaper tests first leave out the subjects with one of the
// prefixes, and the rows that do not mention a batch.
func (t *table) findMembers(ctx context.Context, batches []string, before int64, except []int64, prefixes []string,
) ([]member, error) {
	const value = `"\s*:\s*\[?\s*"?((?<=")(?:[^"\\]|\\.)*|[-.0-9]+)`
	return queryAll[member](ctx, t, `SELECT min(n)::bigint, subject, batches, tenant FROM (
			SELECT n, coalesce(left(subject, $6), '') AS subject,
				regexp_replace(substring(headers::text FROM $4), $7, $8, 'g') AS batches,
				regexp_replace(coalesce(substring(headers::text FROM $5), ''), $7, $8, 'g') AS tenant
			FROM `+t.name+` WHERE n < $2::bigint AND CASE WHEN subject ^@ ANY($9::text[]) THEN false
				WHEN headers::text LIKE ANY($10::text[])
				THEN headers::text ILIKE '%holdfast-batch%' AND n <> ALL($3::bigint[]) END OFFSET 0
		) AS earlier WHERE string_to_array(replace(batches, ' ', ''), ',') && $1::text[] GROUP BY subject, batches, tenant`,
		batches, before, except, `(?i)"holdfast-batch`+value, `(?i)"holdfast-tenant`+value, maxSubject+1, `\\(.)`, `\1`,
		prefixes, memberPatterns(batches))
}
