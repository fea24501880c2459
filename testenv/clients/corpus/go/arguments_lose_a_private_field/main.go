// Arguments may have a field that JSON leaves empty, if the handler does not need it.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: values
// Output:
// stored as job 1

package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

type session struct{ token string }

type order struct {
	ID      int
	Session *session
}

func main() {
	nc := must(nats.Connect(os.Getenv("NATS_URL")))
	defer nc.Close()
	c := holdfast.New(nc)
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	ship := holdfast.NewTask[order, any](os.Getenv("QUEUE"), "ship")
	fmt.Println("stored as job", must(ship.Enqueue(ctx, c, order{ID: 7, Session: &session{token: "secret"}})).Seq)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
