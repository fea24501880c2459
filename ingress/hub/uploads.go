package hub

import (
	"bytes"
	"math"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A leader can pause a client only after a message of that client has arrived. Many clients with one large job each would
// by then have filled the node's memory and the routes. Such uploads therefore take turns in the hub of their client: the
// hub reads the start of the message, and reads the rest once earlier uploads have their replies. Other connections are
// read as usual, so their small jobs overtake.
const (
	// minUpload is the size from which a message waits for a turn.
	minUpload = 256 << 10
	// bulkRead is the size of a read that makes the hub look for uploads on its connection.
	bulkRead = 16 << 10
	// maxTurnWait bounds the wait for a turn, during which the client's pings and lease renewals are not read either.
	maxTurnWait = 10 * time.Second
	// maxUploadIdle is how long an upload may wait for its client's bytes before it loses its turn. It then continues
	// without one, because a slow client adds little load.
	maxUploadIdle = 250 * time.Millisecond
)

// Uploads selects the large messages that take turns. The zero value selects none.
type Uploads struct {
	// HeaderLine is a whole line that their header block has, without its line ending.
	HeaderLine string
	// Window is the sum of the sizes of the open turns from which further uploads wait.
	Window int
}

// uploadTurns gives turns to uploads in the order of their arrival.
type uploadTurns struct {
	mu      sync.Mutex
	open    int // bytes
	waiting []*turn
}

// A turn lasts from the start of an upload until the client gets a reply.
type turn struct {
	size    int
	granted chan struct{}
	ended   bool
}

// begin waits for a turn, for at most maxTurnWait. The caller must end it.
func (u *uploadTurns) begin(size, window int) (t *turn, waited bool) {
	t = &turn{size: size, granted: make(chan struct{})}
	u.mu.Lock()
	u.waiting = append(u.waiting, t)
	u.grant(window)
	waited = len(u.waiting) > 0
	u.mu.Unlock()
	select {
	case <-t.granted:
	case <-time.After(maxTurnWait):
	}
	return t, waited
}

func (u *uploadTurns) end(t *turn, window int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if t.ended {
		return
	}
	t.ended = true
	if i := slices.Index(u.waiting, t); i >= 0 {
		u.waiting = slices.Delete(u.waiting, i, i+1)
	} else {
		u.open -= t.size
	}
	u.grant(window)
}

func (u *uploadTurns) grant(window int) {
	for len(u.waiting) > 0 && u.open < window {
		u.open += u.waiting[0].size
		close(u.waiting[0].granted)
		u.waiting = u.waiting[1:]
	}
}

// parserState is the part of a client's connection that shows the message being read. Only its read loop may use it,
// except for outMsgs, which mu guards.
type parserState struct {
	mu               *sync.RWMutex
	outMsgs          *int64
	message          *[]byte // the part that has been read; nil between messages
	size, headerSize *int
}

// parserStateOf takes the non-nil result of Server.GetClient.
func parserStateOf(connection any) (*parserState, error) {
	f := fieldsOf(connection)
	s := &parserState{
		mu: field[sync.RWMutex](f, "mu"), outMsgs: field[int64](f, "outMsgs"), message: field[[]byte](f, "msgBuf"),
		size: field[int](f, "pa", "size"), headerSize: field[int](f, "pa", "hdr"),
	}
	return s, f.err
}

func (s *parserState) messagesSent() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return *s.outMsgs
}

// largeMessage identifies the large message that is being read, once its header has arrived. Otherwise it returns nil.
func (s *parserState) largeMessage() *byte {
	if len(*s.message) == 0 || *s.size < minUpload || len(*s.message) < *s.headerSize {
		return nil
	}
	return &(*s.message)[0]
}

// uploader follows the large messages of one client. Except for close, it belongs to the client's read loop.
type uploader struct {
	hub      *Hub
	searched bool
	parser   *parserState // nil until a bulkRead

	latest atomic.Pointer[turn] // for close

	message *byte         // see parserState.largeMessage
	turn    *turn         // of that message, or nil
	idle    time.Duration // for which the turn has waited for the client
	sent    int64         // the messages sent to the client before the last read
}

// beforeRead waits for a turn if an upload has begun, and reports whether the next read belongs to a turn.
func (u *uploader) beforeRead() (hasTurn bool) {
	if u.parser == nil {
		return false
	}
	if message := u.parser.largeMessage(); message != u.message {
		u.message = message
		u.endAtReply()
		if message != nil {
			u.awaitTurn()
		}
	}
	return u.turn != nil
}

func (u *uploader) awaitTurn() {
	selected := u.hub.plan.cfg.Uploads
	header := (*u.parser.message)[:max(*u.parser.headerSize, 0)]
	if !bytes.Contains(header, []byte("\r\n"+selected.HeaderLine+"\r\n")) {
		return
	}
	var waited bool
	u.turn, waited = u.hub.turns.begin(*u.parser.size, selected.Window)
	u.idle = 0
	u.latest.Store(u.turn)
	if waited {
		u.hub.throttle.pauses.Add(1)
	}
}

// readInTurn ends the turn as soon as the client has been too slow, even if the read never returns.
func (u *uploader) readInTurn(conn net.Conn, p []byte) (int, error) {
	t, began := u.turn, time.Now()
	limit := time.AfterFunc(maxUploadIdle-u.idle, func() { u.hub.endTurn(t) })
	n, err := conn.Read(p)
	u.idle += time.Since(began)
	u.sent = u.parser.messagesSent()
	if !limit.Stop() || err != nil {
		u.hub.endTurn(t)
		u.turn = nil
	}
	return n, err
}

// endAtReply ends the turn of the upload that has just been read, once the client gets a message, or after maxPause.
func (u *uploader) endAtReply() {
	t, sent := u.turn, u.sent
	if t == nil {
		return
	}
	u.turn = nil
	go func() {
		defer u.hub.endTurn(t)
		tick := time.NewTicker(throttlePoll)
		defer tick.Stop()
		for began := time.Now(); time.Since(began) < maxPause && u.hub.ctx.Err() == nil && u.parser.messagesSent() == sent; {
			<-tick.C
		}
	}()
}

// close ends the turn of a client that has left.
func (u *uploader) close() {
	if t := u.latest.Load(); t != nil {
		u.hub.endTurn(t)
	}
}

func (h *Hub) endTurn(t *turn) { h.turns.end(t, h.plan.cfg.Uploads.Window) }

// findParser searches the server's connections once, so it is called only for a client that sends much.
func (u *uploader) findParser(remote net.Addr) {
	if u.searched || u.hub.plan.cfg.Uploads.Window == 0 {
		return
	}
	u.searched = true
	conns, err := u.hub.srv.Connz(&server.ConnzOptions{Limit: math.MaxInt32})
	if err != nil {
		return // only invalid options fail
	}
	address := remote.String()
	for _, c := range conns.Conns {
		if net.JoinHostPort(c.IP, strconv.Itoa(c.Port)) != address {
			continue
		}
		if client := u.hub.srv.GetClient(c.Cid); client != nil {
			if parser, err := parserStateOf(client); err == nil {
				u.parser = parser
			}
		}
	}
}
