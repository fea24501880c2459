package jobclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// replies maps a subject and a body, joined by a space, to the reply.
type replies map[string]string

func (r replies) Send(_ context.Context, subject string, body []byte) ([]byte, error) {
	return []byte(r[subject+" "+string(body)]), nil
}

func TestRequestJobReturnsAJobOrAnError(t *testing.T) {
	t.Parallel()
	for reply, want := range map[string]string{
		`{"seq":7}`: "job 7", `{}`: "has no job", `+OK`: "is not one of the JetStream API",
		`{"error":{"code":404,"err_code":10037,"description":"no message found"}}`: "no message found",
	} {
		c := Client{Transport: replies{`P.JOB.INFO.Q {"seq":7}`: reply}, Prefix: "P."}
		job, err := c.RequestJob(t.Context(), jsapi.VerbJobInfo, "Q", jsapi.JobRef{Seq: 7})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint("job ", job.Seq)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", reply, got, want)
		}
	}
}

func TestScanJobsContinuesAfterAnEmptyPage(t *testing.T) {
	t.Parallel()
	page := func(from int) string {
		return fmt.Sprintf(`JOB.LIST.Q {"from":%d,"limit":%d}`, from, jsapi.MaxJobListLimit)
	}
	c := Client{Transport: replies{
		page(1): `{"jobs":[{"seq":1},{"seq":2}],"next":3}`, page(3): `{"next":9}`, page(9): `{"jobs":[{"seq":9}]}`,
	}}
	var got []uint64
	err := c.ScanJobs(t.Context(), "Q", jsapi.JobListRequest{From: 1}, func(job *jsapi.JobInfo) bool {
		got = append(got, job.Seq)
		return true
	})
	if err != nil || !slices.Equal(got, []uint64{1, 2, 9}) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestPreviewsKnowThePayloadSize(t *testing.T) {
	t.Parallel()
	preview := fmt.Sprintf(`STREAM.MSG.GET.S {"seq":1,"max_data":%d}`, previewBytes)
	m, err := Client{Transport: replies{preview: `{"message":{"data":"YQ==","size":3}}`}}.Previews().GetMessage(t.Context(), "S", 1)
	if err != nil || DecodeDeadLetter(nil, m).Size != 3 {
		t.Errorf("%+v, %v; want a payload of 3 bytes", m, err)
	}
}

func TestDecodeDeadLetter(t *testing.T) {
	t.Parallel()
	died := time.Unix(1e9, 0)
	letter := &jsapi.StoredMsg{Subject: "q.acme", Sequence: 3, Time: died, Data: []byte("hi"), Header: []byte(
		"NATS/1.0\r\nholdfast-KEY: k\r\nHoldfast-Tenant: other\r\nHoldfast-Dead-Reason: nak\r\nHoldfast-Dead-Detail: a: b\r\n" +
			"Holdfast-Dead-Sequence: 7\r\nHoldfast-Dead-Deliveries: 2\r\n\r\n")}
	want := &jsapi.JobInfo{
		Seq: 7, DeadSeq: 3, Subject: "q.acme", Key: "k", Priority: jsapi.DefaultJobPriority, State: jsapi.JobDead, Reason: "nak",
		Attempts: 2, Ended: died, Data: []byte("hi"), Size: 2, Errors: []jsapi.JobError{{Time: died, Reason: "nak", Text: "a: b"}},
	}
	queue := &jsapi.StreamConfig{Metadata: map[string]string{jsapi.MetaJobs: "true", jsapi.MetaTenantToken: "2"}}
	for tenant, queue := range map[string]*jsapi.StreamConfig{"acme": queue, "other": nil} {
		want.Tenant = tenant
		if diff := cmp.Diff(want, DecodeDeadLetter(queue, letter)); diff != "" {
			t.Error(diff)
		}
	}
}

func TestPairedStreamsNameEachOther(t *testing.T) {
	t.Parallel()
	queue := &jsapi.StreamConfig{Name: "Q", Metadata: map[string]string{
		jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: "DEAD", jsapi.MetaHistory: "PAST",
	}}
	for _, tt := range []struct {
		name, key, owner string
		want             Companion
	}{
		{"DEAD", jsapi.MetaDeadLetterFor, "Q", DeadLetters},
		{"PAST", jsapi.MetaHistoryFor, "Q", History},
		{"DEAD", jsapi.MetaDeadLetterFor, "OTHER", ""},
		{"DEAD", jsapi.MetaHistoryFor, "Q", ""},
		{"OLD", jsapi.MetaDeadLetterFor, "Q", ""},
	} {
		stream := &jsapi.StreamConfig{Name: tt.name, Metadata: map[string]string{tt.key: tt.owner}}
		for _, kind := range []Companion{DeadLetters, History} {
			if got := kind.IsPaired(queue, stream); got != (kind == tt.want) {
				t.Errorf("%+v as %s: %v", tt, kind, got)
			}
		}
	}
}

func TestAnOlderNodesRejectionNamesTheRemedy(t *testing.T) {
	t.Parallel()
	const reply = `{"error":{"code":400,"err_code":10025,"reason":"unsupported","description":"unknown field"}}`
	err := DecodeReply([]byte(reply), new(struct{}))
	if _, ok := errors.AsType[*jsapi.Error](err); !ok || !strings.Contains(err.Error(), "upgrade every node") {
		t.Errorf("the error is %v", err)
	}
}
