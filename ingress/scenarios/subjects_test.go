package scenarios_test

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
	n.T.Helper()
	must[jsapi.StreamCreateResponse](n, "STREAM.CREATE."+name, m{"name": name, "subjects": subjects})
}

func TestSubjectThatCannotBeSubscribedIsRejectedByName(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{CheckSubject: shortSubjects}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		for _, call := range []string{"CREATE.L", "UPDATE.S"} {
			inbox := n.Send("$JS.API.STREAM."+call, "", streamBody(call[len(call)-1:], "l", longSubject))
			n.WantError(inbox, jsapi.CodeStreamInvalidConfig, "max_control_line")
		}
		n.mustCreate("L", "l")
		if got := n.Hub.Client.Subjects(); !slices.Equal(got, []string{"l", "s.>"}) {
			t.Errorf("subscribed %q", got)
		}
	})
}

func TestStoredSubjectThatCannotBeSubscribedHarmsOnlyItself(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, old *node) {
		old.CreateStream(nil)
		old.mustCreate("L", "l", longSubject)
		n := old.addNode("n2", Config{CheckSubject: shortSubjects})
		n.TakeOver(old.Node)
		if got := n.Hub.Client.Subjects(); !slices.Equal(got, []string{"l", "s.>"}) {
			t.Errorf("subscribed %q", got)
		}
		if got := n.Server.UnservedSubjects(); len(got) != 1 || !strings.Contains(got[0], `stream "L"`) {
			t.Errorf("unserved: %q", got)
		}
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.L", nil)
		if got := n.Server.UnservedSubjects(); len(got) != 0 {
			t.Errorf("unserved after the delete: %q", got)
		}
	})
}

func TestReservationThatCannotBeSubscribedIsReleased(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, old *node) {
		old.Hub.Client.FailFlush(conn.ErrDown)
		inbox := old.Send("$JS.API.STREAM.CREATE.L", "", streamBody("L", "l", longSubject))
		n := old.addNode("n2", Config{CheckSubject: shortSubjects})
		n.TakeOver(old.Node)
		pass(time.Second)
		n.WantError(inbox, jsapi.CodeStreamInvalidConfig, "max_control_line")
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
		n.EndTerm()
		n.Accounts().Get("A").Conn = &rejectingConn{fakeConn: n.Hub.Client}
		n.Lead()
		inbox := n.Send("$JS.API.STREAM.CREATE.L", "", streamBody("L", "l", "rejected"))
		n.WantError(inbox, jsapi.CodeInsufficientResources, "maximum subscriptions exceeded")
		if got := n.Hub.Client.Subjects(); len(got) != 0 {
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
		if got := len(n.Hub.Client.Subjects()); got != len(subjects) {
			t.Errorf("%d subscriptions", got)
		}
		inbox := n.Send("$JS.API.STREAM.UPDATE.M", "", streamBody("M", slices.Concat(subjects, []string{"many.1999.x"})...))
		n.WantError(inbox, jsapi.CodeStreamInvalidConfig, `"many.1999.*" overlaps with "many.1999.x"`)
		for i := range subjects {
			subjects[i] = fmt.Sprintf("wide.%0300d", i)
		}
		for _, call := range []string{"CREATE.W", "UPDATE.M"} {
			inbox := n.Send("$JS.API.STREAM."+call, "", streamBody(call[len(call)-1:], subjects...))
			n.WantError(inbox, jsapi.CodeStreamInvalidConfig, "more than the limit of 1024000")
		}
	})
}

func TestSubjectWithACarriageReturnIsNotStored(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		n.WantError(n.Send("s.a\rb", "", ""), jsapi.CodeStreamStoreFailed, "carriage return")
	})
}
