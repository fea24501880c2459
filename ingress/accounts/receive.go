package accounts

import (
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Serve subscribes to a subject on which clients send publishes, acks or requests. Holdfast replies with its own
// permissions, and a client chooses its reply subject freely, so a reply subject that fails CheckDestination is removed
// before handle sees the message.
func (a *Account) Serve(subject string, handle func(*ports.Msg)) (cancel func(), err error) {
	return a.Conn.Subscribe(subject, func(m *ports.Msg) {
		err := a.CheckDestination(m.Reply)
		if err == nil {
			handle(m)
			return
		}
		switch {
		case !strings.HasPrefix(m.Reply, ShortAckPrefix) && !strings.HasPrefix(m.Reply, "$JS.FC."):
			a.WarnOfMisuse("not replying to a message; give its client another inbox prefix", m.Subject, err)
		case strings.HasPrefix(subject, "$JS.") && !jsapi.SubjectMatches(subject, m.Subject):
			return // a delivery shows another subject than the one that permissions and routing have seen
		}
		m.Reply = ""
		handle(m)
	})
}

// CheckDestination returns an error if a message to a subject that a client has chosen would make a server act, or would
// be stored in a stream.
func (a *Account) CheckDestination(subject string) error {
	if subject == "" || strings.HasPrefix(subject, "_INBOX") {
		return nil
	}
	switch first, _, _ := strings.Cut(subject, "."); first {
	case "_R_", "$JSC": // the inboxes of service imports and of servers
		return nil
	case "$JS", "$SYS", "$NRG", "$KV", "$O", "$OBJ", "_GR_", "$GR":
		return fmt.Errorf("the subject %.200q is reserved", subject)
	}
	if stream := a.set.streams.StreamOf(a.Name, subject); stream != "" {
		return fmt.Errorf("the subject %.200q belongs to the stream %s", subject, stream)
	}
	return nil
}

// WarnOfMisuse logs what was done about a message on subject, at most once a minute for the account.
func (a *Account) WarnOfMisuse(message, subject string, cause error) {
	now, last := time.Now().Unix(), a.warned.Load()
	if now-last >= int64(time.Minute/time.Second) && a.warned.CompareAndSwap(last, now) {
		a.set.cfg.Logger.Warn(message, zap.String("account", a.Name), zap.String("subject", subject), zap.Error(cause))
	}
}
