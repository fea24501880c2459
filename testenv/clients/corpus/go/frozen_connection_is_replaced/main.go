// A client on the application's own connection replaces it when the network has frozen it.
// Slow: 15 s
// Output:
// enqueued: <nil>
// enqueued: <nil>
// reconnects: 1

package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// A network drops all writes of its first connection once it is frozen.
type network struct {
	frozen atomic.Bool
	dialed atomic.Bool
}

type freezingConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (n *network) Dial(protocol, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(context.Background(), protocol, address)
	if err != nil || n.dialed.Swap(true) {
		return conn, err
	}
	return freezingConn{conn, &n.frozen}, nil
}

func (c freezingConn) Write(data []byte) (int, error) {
	if c.frozen.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}

func main() {
	var link network
	nc, err := nats.Connect(os.Getenv("NATS_URL"), nats.SetCustomDialer(&link))
	if err != nil {
		log.Fatal(err)
	}
	client, send := holdfast.New(nc), holdfast.NewTask[int, any](os.Getenv("QUEUE"), "send")
	for i := range 2 {
		_, err = send.Enqueue(context.Background(), client, i)
		fmt.Println("enqueued:", err)
		link.frozen.Store(true)
	}
	fmt.Println("reconnects:", nc.Stats().Reconnects)
}
