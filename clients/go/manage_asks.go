package holdfast

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	viewAsks = "asks"
	// linkGrace is how long a link outlasts the deadline of its ask, so that a late click is told that the ask is closed.
	linkGrace = 30 * 24 * time.Hour
)

var errAskClosed = errors.New("the ask is closed")

// An OpenAsk is a question of a workflow that takes one answer; see [Ask].
type OpenAsk struct {
	// ID is all that [Client.Answer] needs besides the queue. It cannot be guessed.
	ID       string
	Name     string
	Question json.RawMessage
	// Deadline is zero if the ask has no timeout.
	Asked, Deadline time.Time
	// These four describe its job.
	Queue, Task, Tenant string
	Seq                 uint64

	client *Client
}

// An AnswerOutcome says what has become of an answer.
type AnswerOutcome string

// The outcomes of an answer.
const (
	// AnswerStored means that this answer is the one that counts.
	AnswerStored AnswerOutcome = "stored"
	// AnswerDuplicate means that an earlier answer counts.
	AnswerDuplicate AnswerOutcome = "duplicate"
	// AnswerClosed means that the job no longer waits for an answer, or that there is no such ask.
	AnswerClosed AnswerOutcome = "closed"
)

// Asks lists the open asks of a queue, by the sequence of their jobs. With the option [Tenant], it lists only those of that
// tenant. It reads them in pages, and is no snapshot. An error is the last item.
func (c *Client) Asks(ctx context.Context, queue string, tenant ...Option) iter.Seq2[*OpenAsk, error] {
	return func(yield func(*OpenAsk, error) bool) {
		request, err := askRequest(tenant)
		request.View, request.Limit = viewAsks, pageSize
		for more := true; more && err == nil; more = request.From != 0 {
			var page listPage
			err = c.Queue(queue).call(ctx, "LIST", request, &page)
			for i := range page.Jobs {
				job := &page.Jobs[i]
				for _, ask := range job.Asks {
					ask.Queue, ask.Task = queue, taskOf(job.Subject, page.TenantToken)
					ask.Seq, ask.Tenant, ask.client = job.Seq, job.Tenant, c
					if !yield(ask, nil) {
						return
					}
				}
			}
			request.From = page.Next
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

func askRequest(tenant []Option) (request apiRequest, err error) {
	for _, option := range tenant {
		h, _ := option.(header)
		if h.name != hdrTenant || h.value == "" {
			return request, invalidf("Asks and Answer take no option but a Tenant that is not empty")
		}
		request.Tenant = h.value
	}
	return request, nil
}

// Answer answers the ask with an ID. With the option [Tenant], the ask of another tenant counts as closed. An answer of a
// kind that the ask does not take, such as a string for a bool, gets [ErrRejected].
func (c *Client) Answer(ctx context.Context, queue, id string, value any, tenant ...Option) (AnswerOutcome, error) {
	request, err := askRequest(tenant)
	switch {
	case err != nil:
		return "", err
	case id == "" || !isWord(queue, `.*>/\`):
		return "", invalidf("Answer needs the name of a queue and the ID of an ask, not %.100q and %.100q", queue, id)
	}
	request.Ask, request.requestID = id, rand.Text()
	request.Value, err = c.encodeInput(&Request{Queue: queue}, "an answer", value)
	if err != nil {
		return "", invalidf("the answer: %w", err)
	}
	var reply signalReply
	switch err := c.callAPI(ctx, "SIGNAL", queue, &request, &reply); {
	case errors.Is(err, errAskClosed):
		return AnswerClosed, nil
	case err != nil:
		return "", err
	case reply.Duplicate:
		return AnswerDuplicate, nil
	}
	return AnswerStored, nil
}

// Answer is [Client.Answer] for this ask.
func (a *OpenAsk) Answer(ctx context.Context, value any) (AnswerOutcome, error) {
	if a.client == nil {
		return "", invalidf("the OpenAsk has no client; pass its ID to Client.Answer")
	}
	return a.client.Answer(ctx, a.Queue, a.ID, value)
}

// Link returns a signed link whose POST answers the ask with a value. It outlasts the ask, so that a late click is told
// that. A query adds parameters such as redirect.
func (a *OpenAsk) Link(signer *LinkSigner, value any, query ...url.Values) (string, error) {
	encoded, _, err := encodeAndInspect(value)
	if err != nil {
		return "", invalidf("the answer: %w", err)
	}
	parameters := url.Values{}
	for _, more := range query {
		maps.Copy(parameters, more)
	}
	parameters.Set("value", string(encoded))
	open := wire.MaxDelay
	if !a.Deadline.IsZero() {
		open = max(time.Until(a.Deadline), 0)
	}
	return signer.Sign("POST", []string{a.Queue, "asks", a.ID}, open+linkGrace, parameters)
}
