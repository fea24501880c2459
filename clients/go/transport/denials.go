package transport

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
)

// CheckDenied returns an error if the server has denied a publish to subject, or the subscription for inbox. NATS reports
// both only to the connection, whose error handler may belong to the application, so this reads the connection's last error.
// earlier is that error from before the publish; if it is unchanged, it is not about this publish.
func (c *Conn) CheckDenied(subject, inbox string, earlier error) error {
	err := c.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return nil
	}
	if denial := publishDenial(err, c.API, subject); denial != nil && !errors.Is(err, earlier) {
		return denial
	}
	inbox = inbox[:strings.LastIndexByte(inbox, '.')]
	if strings.Contains(err.Error(), "Subscription to "+strconv.Quote(inbox+".*")) {
		return fmt.Errorf("%w: allow the NATS user to subscribe to %s.>, or set another inbox prefix "+
			"(NATS_INBOX_PREFIX for Connect, or nats.CustomInboxPrefix)",
			ErrPermission, inbox[:strings.LastIndexByte(inbox, '.')])
	}
	return nil
}

// publishDenial returns an error if a permissions violation is about a publish to subject.
func publishDenial(violation error, api, subject string) error {
	// A node removes its domain from the subject before it checks permissions.
	for _, subject := range []string{subject, strings.Replace(subject, api, apiPrefix, 1)} {
		if strings.Contains(violation.Error(), "Publish to "+strconv.Quote(subject)) {
			return fmt.Errorf("%w: allow the NATS user to publish to %s", ErrPermission, subject)
		}
	}
	return nil
}

// openRequests has the requests that wait for their answers, oldest first.
type openRequests struct {
	mu   sync.Mutex
	list list.List
}

type openRequest struct {
	subject string
	cancel  context.CancelCauseFunc
}

func (r *openRequests) add(subject string, cancel context.CancelCauseFunc) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	element := r.list.PushBack(openRequest{subject, cancel})
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.list.Remove(element)
	}
}

// deny ends the request that has caused a permissions violation. That is the newest one of its subject, because an older
// one may have passed before the permission was withdrawn.
func (r *openRequests) deny(violation error, api string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for element := r.list.Back(); element != nil; element = element.Prev() {
		request, _ := element.Value.(openRequest)
		if denial := publishDenial(violation, api, request.subject); denial != nil {
			r.list.Remove(element)
			request.cancel(denial)
			return
		}
	}
}
