package link

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func groupBox(c Config) (*outbox, *table) {
	o := openBox(c)
	o.groups = &table{limit: DefaultMaxInterest}
	return o, o.groups
}

// wantWritten takes the buffer as the writer does.
func wantWritten(t *testing.T, o *outbox, want string, frames ...frame) {
	t.Helper()
	for i := range frames {
		if err := o.enqueueFrame(&frames[i]); err != nil {
			t.Fatal(err)
		}
	}
	b := o.takeBuffer()
	o.recordWrite(len(b))
	if string(b) != want {
		t.Errorf("wrote %q\n want %q", b, want)
	}
}

func TestMessagesNameEveryQueueGroupOnce(t *testing.T) {
	t.Parallel()
	o, subs := groupBox(Config{MaxControlLine: 200})
	for _, s := range [][2]string{{"a.b", "y"}, {"a.*", "x"}, {">", "y"}, {"a.b.c", "other"}, {"*.b", ""}} {
		subs.add(s[0], s[1])
	}
	wantWritten(t, o, "LMSG a.b | x y 0\r\n\r\n", frame{subject: "a.b"})
	wantWritten(t, o, "LMSG a.b + A@s x y 0\r\n\r\n", frame{subject: "a.b", ack: []byte("A"), visible: "s"})
	wantWritten(t, o, "LMSG a.b | x 0\r\n\r\n", frame{subject: "a.b", queue: "x"})
	subs.add("a.b", strings.Repeat("z", 200))
	wantWritten(t, o, "LMSG a.b | x y 0\r\n\r\n", frame{subject: "a.b"})
	if got := o.snapshotStats().GroupsOmitted; got != 1 {
		t.Errorf("%d groups omitted from a full line, want 1", got)
	}
}

func TestMessageWaitsForASubscriptionOnItsWay(t *testing.T) {
	t.Parallel()
	o, subs := groupBox(Config{})
	subs.add("known", "")
	wantWritten(t, o, "PING\r\nLMSG known 0\r\n\r\n", frame{subject: "i", body: []byte("1")}, frame{subject: "known"})
	subs.add("i", "q")
	wantWritten(t, o, "", frame{subject: "i", body: []byte("2")}) // it must not overtake
	o.onPong()
	wantWritten(t, o, "LMSG i | q 1\r\n1\r\nPING\r\n")
	o.onPong()
	wantWritten(t, o, "LMSG i | q 1\r\n2\r\nLMSG i | q 1\r\n3\r\n", frame{subject: "i", body: []byte("3")})

	o.markDisconnected(time.Now())
	wantWritten(t, o, "", frame{subject: "i", hold: true})
	o.markConnected(time.Now())
	wantWritten(t, o, "LMSG i | q 0\r\n\r\n")
	if got := o.snapshotStats().Pending; got != 0 {
		t.Errorf("%d bytes pending, want none", got)
	}
}

func TestRepliesHaveRoomThatDeliveriesCannotTake(t *testing.T) {
	t.Parallel()
	o := openBox(Config{PendingLimit: 100_000})
	for _, c := range []struct {
		name string
		f    frame
		want int
	}{
		{"deliveries", frame{subject: "a", ack: []byte(ack), visible: "s", body: make([]byte, 10_000)}, 5},
		{"large replies", frame{subject: "a", body: make([]byte, 40_000)}, 2},
		{"small replies", frame{subject: "a", body: make([]byte, 1000)}, 99},
	} {
		taken := 0
		for !errors.Is(o.enqueueFrame(&c.f), ErrOverflow) {
			taken++
		}
		if taken != c.want {
			t.Errorf("%d %s taken, want %d", taken, c.name, c.want)
		}
	}
}
