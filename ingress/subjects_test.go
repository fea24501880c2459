package ingress

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// shortSubjects accepts subjects of at most 10 bytes.
func shortSubjects(subject string) error {
	if len(subject) > 10 {
		return errors.New("more than max_control_line")
	}
	return nil
}

const longSubject = "far.too.long.a.subject"

func streamBody(name string, subjects ...string) string {
	b, _ := json.Marshal(m{"name": name, "subjects": subjects, "retention": "limits", "storage": "file"})
	return string(b)
}

// mustCreate creates a stream.
func (n *node) mustCreate(name string, subjects ...string) {
	n.w.t.Helper()
	must[jsapi.StreamCreateResponse](n, "STREAM.CREATE."+name, m{"name": name, "subjects": subjects})
}

func TestSubjectThatCannotBeSubscribedIsRejectedByName(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{CheckSubject: shortSubjects}, func(t *testing.T, n *node) {
		n.stream(nil)
		for _, call := range []string{"CREATE.L", "UPDATE.S"} {
			inbox := n.send("$JS.API.STREAM."+call, "", streamBody(call[len(call)-1:], "l", longSubject))
			n.wantError(inbox, jsapi.CodeStreamInvalidConfig, "max_control_line")
		}
		n.mustCreate("L", "l")
		if got := n.hub.conn.subjects(); !slices.Equal(got, []string{"l", "s.>"}) {
			t.Errorf("subscribed %q", got)
		}
	})
}

func TestStoredSubjectThatCannotBeSubscribedHarmsOnlyItself(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, old *node) {
		old.stream(nil)
		old.mustCreate("L", "l", longSubject)
		n := old.w.node("n2", Config{CheckSubject: shortSubjects})
		n.succeed(old)
		if got := n.hub.conn.subjects(); !slices.Equal(got, []string{"l", "s.>"}) {
			t.Errorf("subscribed %q", got)
		}
		if got := n.srv.UnservedSubjects(); len(got) != 1 || !strings.Contains(got[0], `stream "L"`) {
			t.Errorf("unserved: %q", got)
		}
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.L", nil)
		if got := n.srv.UnservedSubjects(); len(got) != 0 {
			t.Errorf("unserved after the delete: %q", got)
		}
	})
}

func TestReservationThatCannotBeSubscribedIsReleased(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, old *node) {
		old.hub.conn.failFlush(conn.ErrDown)
		inbox := old.send("$JS.API.STREAM.CREATE.L", "", streamBody("L", "l", longSubject))
		n := old.w.node("n2", Config{CheckSubject: shortSubjects})
		n.succeed(old)
		pass(time.Second)
		n.wantError(inbox, jsapi.CodeStreamInvalidConfig, "max_control_line")
		n.mustCreate("L", "l")
	})
}

// rejectingConn is a connection whose server rejects the subscription of one subject.
type rejectingConn struct {
	*fakeConn

	rejections atomic.Uint64
}

func (c *rejectingConn) Subscribe(subject string, h func(*Msg)) (func(), error) {
	if subject == "rejected" {
		c.rejections.Add(1)
	}
	return c.fakeConn.Subscribe(subject, h)
}

func (c *rejectingConn) Status() conn.Status {
	return conn.Status{Up: true, Rejections: c.rejections.Load(), Rejection: "maximum subscriptions exceeded"}
}

func TestRejectedSubscriptionFailsTheCreate(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.endTerm()
		n.srv.accounts.Get("A").Conn = &rejectingConn{fakeConn: n.hub.conn}
		n.lead()
		inbox := n.send("$JS.API.STREAM.CREATE.L", "", streamBody("L", "l", "rejected"))
		n.wantError(inbox, jsapi.CodeInsufficientResources, "maximum subscriptions exceeded")
		if got := n.hub.conn.subjects(); len(got) != 0 {
			t.Errorf("subscribed %q", got)
		}
		n.mustCreate("L", "l")
	})
}

func TestManySubjects(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		subjects := make([]string, 2000)
		for i := range subjects {
			subjects[i] = fmt.Sprintf("many.%d.*", i)
		}
		n.mustCreate("M", subjects...)
		if got := len(n.hub.conn.subjects()); got != len(subjects) {
			t.Errorf("%d subscriptions", got)
		}
		inbox := n.send("$JS.API.STREAM.UPDATE.M", "", streamBody("M", slices.Concat(subjects, []string{"many.1999.x"})...))
		n.wantError(inbox, jsapi.CodeStreamInvalidConfig, `"many.1999.*" overlaps with "many.1999.x"`)
		for i := range subjects {
			subjects[i] = fmt.Sprintf("wide.%0300d", i)
		}
		for _, call := range []string{"CREATE.W", "UPDATE.M"} {
			inbox := n.send("$JS.API.STREAM."+call, "", streamBody(call[len(call)-1:], subjects...))
			n.wantError(inbox, jsapi.CodeStreamInvalidConfig, "more than the limit of 1024000")
		}
	})
}

func TestSubjectWithACarriageReturnIsNotStored(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(nil)
		n.wantError(n.send("s.a\rb", "", ""), jsapi.CodeStreamStoreFailed, "carriage return")
	})
}
