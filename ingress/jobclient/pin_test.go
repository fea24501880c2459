package jobclient

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

type queueWithID string

func (id queueWithID) Send(context.Context, string, []byte) ([]byte, error) {
	return []byte(`{"seq":1,"queue_id":"` + id + `"}`), nil
}

func TestAPinnedClientRejectsTheJobOfALaterQueue(t *testing.T) {
	t.Parallel()
	pin := new(QueuePin)
	for _, id := range []queueWithID{"", "first", "later", "", "first"} {
		_, err := Client{Transport: id, Pin: pin}.RequestJob(t.Context(), jsapi.VerbJobInfo, "Q", nil)
		if errors.Is(err, ErrQueueReplaced) != (id == "later") {
			t.Errorf("queue %q: %v", id, err)
		}
	}
}
