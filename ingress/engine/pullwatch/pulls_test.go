package pullwatch

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

func TestOpenPullsSumTheRequestsOfAnInbox(t *testing.T) {
	t.Parallel()
	a, pulls := &accounts.Account{Account: ports.Account{Name: "A"}}, make(OpenPulls)
	for range 2 {
		pulls.Add(a, "fetch", &jsapi.NextRequest{Batch: 10, MaxBytes: 100})
		pulls.Add(a, "loop", &jsapi.NextRequest{Batch: 1, Heartbeat: time.Second})
	}
	if got := pulls[inboxes.Inbox{Account: "A", Subject: "fetch"}]; got.Batch != 20 || got.Bytes != 200 {
		t.Errorf("two fetches sum to %+v", got)
	}
	if got := pulls[inboxes.Inbox{Account: "A", Subject: "loop"}]; !IsLoop(got) {
		t.Errorf("two pulls of a loop sum to %+v, which is no loop", got)
	}
}

func TestPagesKeepSubjectsThatAreNotUTF8(t *testing.T) {
	t.Parallel()
	want := []inboxes.Worker{{Inbox: inboxes.Inbox{Account: "A", Subject: "in.\xff"}, Pull: inboxes.Pull{Batch: 3}}}
	page, err := encodeWorkers(want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeWorkers(page); err != nil || !slices.Equal(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}
