package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// startTimeout is how long a worker tries to find its consumer. It covers an election.
const startTimeout = 15 * time.Second

// Describe reads the consumer's info, so that a worker needs no permission to declare its queue.
func (w *worker) Describe(ctx context.Context) (*loop.Consumer, error) {
	subject := w.conn.API + jsapi.VerbConsumerInfo.String() + "." + w.Queue + "." + w.Consumer
	var info struct {
		Error  *jsapi.Error         `json:"error"`
		Config jsapi.ConsumerConfig `json:"config"`
		Jobs   *struct{}            `json:"holdfast"`
	}
	m, err := w.conn.Request(ctx, &nats.Msg{Subject: subject}, transport.AnswerTimeout, nil)
	if err != nil && !errors.Is(err, transport.ErrTemporary) {
		return nil, err
	} else if err == nil {
		err = json.Unmarshal(m.Data, &info)
	}
	if info.Error != nil {
		err = info.Error
	}
	switch {
	case jsapi.IsCode(err, jsapi.CodeStreamNotFound):
		return nil, fmt.Errorf(`there is no queue %q; create it with "holdfast queue add": %w`, w.Queue, err)
	case jsapi.IsCode(err, jsapi.CodeConsumerNotFound):
		return nil, fmt.Errorf(`queue %q has no consumer %q; "holdfast queue info" lists its consumers: %w`,
			w.Queue, w.Consumer, err)
	case err != nil:
		err = fmt.Errorf("queue %s does not reply (%w); check that it has a leader, the domain and the user's permissions",
			w.Queue, err)
		if !w.serving.Load() && time.Since(w.began) > startTimeout {
			return nil, err
		}
		return nil, loop.Temporary(err)
	case info.Config.IsPush() || info.Config.AckPolicy != jsapi.AckExplicit:
		return nil, fmt.Errorf("consumer %q of %q is not a pull consumer with explicit acks", w.Consumer, w.Queue)
	}
	if !w.serving.Swap(true) {
		w.NoteHealth(nil)
	}
	return &loop.Consumer{
		Stream: w.Queue, Name: w.Consumer, AckWait: info.Config.AckWait, MaxBatch: info.Config.MaxRequestBatch,
		MaxExpires: info.Config.MaxRequestExpires, Plain: info.Jobs == nil, Pull: loop.PullOptions{DefaultIDs: true},
	}, nil
}
