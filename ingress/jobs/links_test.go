package jobs

import (
	"reflect"
	"testing"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// These are all that a publish, a delivery or an end asks about the batches of a job that has none.
func TestAJobWithoutBatchesIsCheckedAndReadWithoutAllocations(t *testing.T) {
	for _, header := range []string{"", "NATS/1.0\r\nHoldfast-Priority: 3\r\nTraceparent: 00-01-02-01\r\n\r\n"} {
		rules, m := Rules{MaxPriority: 9}, &record.Message{Seq: 1, Subject: "s.a", Header: []byte(header)}
		reader := LinkReader{Rules: rules}
		allocs := testing.AllocsPerRun(100, func() {
			_, err := rules.Check(m.Subject, m.Header, 1)
			job, _ := rules.Read(m)
			if links := reader.Read(m.Subject, m.Header); err != nil || job.Linked || links.Batches != nil || links.After != nil {
				t.Fatalf("job %+v has the links %+v: %v", job, links, err)
			}
		})
		if allocs != 0 {
			t.Errorf("%v allocations with the header %q", allocs, header)
		}
	}
}

func TestLinksDoNotDependOnThePreviousJob(t *testing.T) {
	t.Parallel()
	headers := []string{
		"Holdfast-Batch: a", "Holdfast-Batch: b", "Holdfast-After: a", "Holdfast-After: a\r\nHoldfast-On-Failure: run",
		"Holdfast-Batch: a\r\nHoldfast-Tenant: t", "Holdfast-Batch: a\r\nHoldfast-After: b", "Holdfast-Key: a",
	}
	for _, rules := range []Rules{{}, {TenantToken: 2}} {
		for _, previous := range headers {
			for _, next := range headers {
				used, fresh := LinkReader{Rules: rules}, LinkReader{Rules: rules}
				used.Read("jobs.one", []byte("NATS/1.0\r\n"+previous+"\r\n\r\n"))
				header := []byte("NATS/1.0\r\n" + next + "\r\n\r\n")
				if got, want := used.Read("jobs.two", header), fresh.Read("jobs.two", header); !reflect.DeepEqual(got, want) {
					t.Errorf("%+v: %q after %q: got %+v, want %+v", rules, next, previous, got, want)
				}
			}
		}
	}
}
