package labelindex

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// fakeRows keeps its deleted rows, and a scan stops after a few of them, as the store does.
type fakeRows struct {
	exists     map[string]bool
	operations int
}

func (r *fakeRows) Put(key, _ []byte) { r.exists[string(key)], r.operations = true, r.operations+1 }
func (r *fakeRows) Delete(key []byte) { r.exists[string(key)], r.operations = false, r.operations+1 }

func (r *fakeRows) DeleteRange(_, _ []byte) {
	clear(r.exists)
	r.operations++
}

func (r *fakeRows) Scan(from, to []byte, _ int, f func(key, value []byte)) []byte {
	r.operations++
	visited := 0
	for _, text := range slices.Sorted(maps.Keys(r.exists)) {
		key := []byte(text)
		if bytes.Compare(key, from) < 0 || bytes.Compare(key, to) >= 0 {
			continue
		}
		if visited == 3 {
			return key
		}
		visited++
		if r.exists[text] {
			f(key, nil)
		}
	}
	return to
}

func TestACursorFindsExactlyTheJobsWithAllItsLabels(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	tenants := []jobs.Name{{}, jobs.TenantName("acme"), jobs.TenantName("other")}
	index, stored := Index{Rows: &fakeRows{exists: map[string]bool{}}}, []jobs.Job{}
	for seq := range uint64(150) {
		labels := fmt.Sprintf(`{"a":"%d","b":"%d","c":"%d"}`, random.IntN(2), random.IntN(2), random.IntN(3))
		job := jobs.Job{Seq: seq + 1, Labels: jsapi.Labels(labels), Tenant: tenants[random.IntN(3)]}
		index.Add(TagsOf(job.Labels, job.Tenant), job.Seq)
		if random.IntN(3) == 0 || (seq > 40 && seq < 80) {
			index.Remove(TagsOf(job.Labels, job.Tenant), job.Seq)
		} else {
			stored = append(stored, job)
		}
	}
	for _, labels := range []jsapi.Labels{`{"a":"0"}`, `{"a":"1","c":"2"}`, `{"a":"0","b":"1","c":"0"}`, `{"a":"0","d":"0"}`} {
		for _, tenant := range tenants[:2] {
			var got, want []uint64
			for _, job := range stored {
				if job.Labels.Match(labels) && (tenant == jobs.Name{} || tenant == job.Tenant) {
					want = append(want, job.Seq)
				}
			}
			for cursor, next := Select(labels, tenant), uint64(1); next != 0; {
				var seq uint64
				seq, next = cursor.Next(index.Rows, next)
				if seq != 0 {
					got = append(got, seq)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s in %x: found %v, want %v", labels, tenant, got, want)
			}
		}
	}
}

func TestJobsWithoutLabelsCostNoRowOperation(t *testing.T) {
	t.Parallel()
	rows := &fakeRows{}
	index := Index{Rows: rows}
	if index.InUse() {
		t.Error("an empty index is in use")
	}
	rows.operations = 0 // a queue makes that one scan in each term
	for _, tags := range []Tags{TagsOf("", jobs.TenantName("acme")), TagsIn([]byte("NATS/1.0\r\nA: b\r\n\r\n"), "Tags")} {
		index.Add(tags, 1)
		index.InUse()
		index.Remove(tags, 1)
		index.Purge()
	}
	if rows.operations != 0 {
		t.Errorf("there were %d row operations", rows.operations)
	}
}
