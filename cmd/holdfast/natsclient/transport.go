package natsclient

import (
	"context"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// apiTransport carries the requests of a jobclient.Client over a command's connection.
type apiTransport struct{ *Client }

var _ jobclient.RecordReader = apiTransport{}

// Send implements jobclient.Transport.
func (t apiTransport) Send(ctx context.Context, subject string, body []byte) ([]byte, error) {
	bounded, cancel := context.WithTimeout(ctx, t.Flags.Timeout)
	defer cancel()
	m, repeated, err := RequestAcrossServers(bounded, t.Conn, t.Flags.Access.Domain, subject, body)
	t.repeated.Store(repeated)
	if err != nil {
		return nil, t.Explain(ctx, subject, err)
	}
	return m.Data, nil
}

// ReadRecords reads a range with one direct get. It returns nil if the batch is incomplete.
func (t apiTransport) ReadRecords(ctx context.Context, stream string, from, end uint64) (records []*jsapi.StoredMsg) {
	ctx, cancel := context.WithTimeout(ctx, t.Flags.Timeout)
	defer cancel()
	session := t.Conn.Session()
	replies, err := session.SubscribeSync(session.NewInbox())
	if err != nil {
		return nil
	}
	defer func() { _ = replies.Unsubscribe() }() // it fails only if the connection is closed
	body := fmt.Appendf(nil, `{"seq":%d,"batch":%d}`, from, end-from)
	if session.PublishRequest(t.Subject(jsapi.VerbDirectGet, stream), replies.Subject, body) != nil {
		return nil
	}
	for previous := uint64(0); previous+1 < end; {
		m, err := replies.NextMsgWithContext(ctx)
		if err != nil {
			return nil
		}
		// A status has no sequence. Each message names its predecessor in the batch, which reveals a lost or repeated one.
		seq, err := strconv.ParseUint(m.Header.Get(nats.JSSequence), 10, 64)
		if err != nil || m.Header.Get(nats.JSLastSequence) != strconv.FormatUint(previous, 10) {
			return nil
		}
		previous = seq
		if seq < end {
			records = append(records, &jsapi.StoredMsg{Subject: m.Header.Get(nats.JSSubject), Sequence: seq, Data: m.Data})
		}
	}
	return records
}
