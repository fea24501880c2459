package job

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/internal/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	coalescedHeader = "Holdfast-Jobs"
	maxCoalesced    = 1000
	maxCoalescedLen = 32 << 20
	// lengthSize is that of the length before each field.
	lengthSize = 4
	// envelopeSize is enough for the headers of a coalesced message.
	envelopeSize = 128
	// enqueueTimeout is short, because a message whose leader dies is noticed only by its timeout.
	enqueueTimeout = 5 * time.Second
)

// An enqueuer stores jobs with the same subject and headers. It sends coalesced messages, which are safe to repeat.
type enqueuer struct {
	*natsclient.Client
	subject, headers string
}

// enqueued is the outcome of one job.
type enqueued struct {
	Line      int    `json:"line,omitempty"`
	Seq       uint64 `json:"seq"`
	Duplicate bool   `json:"duplicate,omitempty"`
	rejection error
}

type coalescedReply struct {
	Seqs       []uint64 `json:"seqs"`
	Duplicates []int    `json:"duplicates"`
	Errors     []struct {
		Index       int           `json:"index"`
		ErrCode     jsapi.ErrCode `json:"err_code"`
		Description string        `json:"description"`
	} `json:"errors"`
}

func (e *enqueuer) maxBody() int { return min(int(e.Conn.MaxPayload())-envelopeSize, maxCoalescedLen) }

func (e *enqueuer) entrySize(payload int) int { return 2*lengthSize + len(e.headers) + payload }

func (e *enqueuer) maxPayload() int { return e.maxBody() - e.entrySize(0) }

func (e *enqueuer) tooLarge(what string) error {
	return fmt.Errorf("%s exceeds the limit of %d bytes; store the data elsewhere, or raise the server's max_payload",
		what, e.maxPayload())
}

// enqueue stores the jobs of one message, and returns an outcome for each. It sends a job again if that alone got a
// temporary error.
func (e *enqueuer) enqueue(ctx context.Context, payloads [][]byte) ([]enqueued, error) {
	outcomes, pending := make([]enqueued, len(payloads)), make([]int, len(payloads))
	for i := range pending {
		pending[i] = i
	}
	for began := time.Now(); len(pending) > 0; {
		sent, err := e.send(ctx, payloads, pending)
		if err != nil {
			return nil, err
		}
		var again []int
		for i, index := range pending {
			if outcomes[index] = sent[i]; isTemporary(sent[i].rejection) && time.Since(began) < findRetries {
				again = append(again, index)
			}
		}
		if pending = again; len(pending) > 0 {
			pause(ctx)
		}
	}
	return outcomes, nil
}

// send repeats one message, with the payloads at the indexes, until it is answered.
func (e *enqueuer) send(ctx context.Context, payloads [][]byte, indexes []int) ([]enqueued, error) {
	m := &nats.Msg{Subject: e.subject, Header: nats.Header{
		coalescedHeader: {strconv.Itoa(len(indexes))}, jsapi.HdrMsgID: {rand.Text()},
	}}
	for _, i := range indexes {
		for _, field := range [][]byte{[]byte(e.headers), payloads[i]} {
			m.Data = binary.BigEndian.AppendUint32(m.Data, uint32(len(field)))
			m.Data = append(m.Data, field...)
		}
	}
	var reply coalescedReply
	err := retry(ctx, findRetries, func() error {
		bounded, cancel := context.WithTimeout(ctx, enqueueTimeout)
		defer cancel()
		answer, err := e.Conn.RequestMsgWithContext(bounded, m)
		if err == nil && len(answer.Data) == 0 { // a status, which reports an overload
			err = nats.ErrNoResponders
		}
		if err != nil {
			return e.Explain(ctx, e.subject, err)
		}
		return jobclient.DecodeReply(answer.Data, &reply)
	})
	switch {
	case isTemporary(err):
		return nil, fmt.Errorf(`the cluster did not confirm within %s, so the jobs may or may not be stored; check `+
			`"holdfast cluster status" and "holdfast job ls"`, findRetries)
	case jsapi.IsCode(err, jsapi.CodeBadRequest) && strings.Contains(err.Error(), coalescedHeader):
		return nil, fmt.Errorf("this command needs Holdfast 0.4.0 or later on every node: %w", err)
	case err != nil:
		return nil, err
	}
	return reply.outcomes(len(indexes))
}

func (r *coalescedReply) outcomes(count int) ([]enqueued, error) {
	if len(r.Seqs) != count {
		return nil, fmt.Errorf("the reply has %d sequences for %d jobs; check that --server is a Holdfast node",
			len(r.Seqs), count)
	}
	outcomes := make([]enqueued, count)
	for i, seq := range r.Seqs {
		outcomes[i] = enqueued{Seq: seq, Duplicate: slices.Contains(r.Duplicates, i)}
		for _, e := range r.Errors {
			if e.Index == i {
				outcomes[i].rejection = &jsapi.Error{ErrCode: e.ErrCode, Description: e.Description}
			}
		}
	}
	return outcomes, nil
}
