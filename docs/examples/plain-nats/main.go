package main

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats.go"
)

const timeout = 10 * time.Second

// The stream stores the jobs until they are acknowledged.
const stream = `{"name": "PLAIN", "subjects": ["plain.jobs"], "retention": "workqueue"}`

// The consumer sends each job to one subscriber of plain.work in the queue group "workers". It sends the job again if
// no reply comes within ack_wait, 30 s by default.
const consumer = `{"stream_name": "PLAIN", "config": {
	"durable_name": "WORKERS", "deliver_subject": "plain.work", "deliver_group": "workers", "ack_policy": "explicit"
}}`

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	nc, err := nats.Connect(cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL))
	if err != nil {
		return err
	}
	defer nc.Close()

	// Both calls succeed again if the stream and the consumer exist.
	if _, err := request(nc, "$JS.API.STREAM.CREATE.PLAIN", stream, nil); err != nil {
		return err
	}
	if _, err := request(nc, "$JS.API.CONSUMER.CREATE.PLAIN.WORKERS", consumer, nil); err != nil {
		return err
	}

	levels := []string{"quorum", "leader", "none"}
	for _, level := range levels {
		if err := produce(nc, "job sent at "+level, level); err != nil {
			return err
		}
	}
	return work(nc, len(levels))
}

// produce sends a job and waits for its PubAck. At level quorum a majority of the nodes has then fsynced the job, and
// at level leader one node has. At level none the job was only received, and its sequence is reported as 0.
func produce(nc *nats.Conn, job, level string) error {
	header := nats.Header{}
	header.Set("Holdfast-Ack", level)
	header.Set("Nats-Msg-Id", rand.Text()) // after an error, send the job again with the same ID
	ack, err := request(nc, "plain.jobs", job, header)
	if err != nil {
		return err
	}
	fmt.Printf("PubAck at %s: stream %s, sequence %d\n", level, ack.Stream, ack.Sequence)
	return nil
}

// work starts two workers and returns when they have acknowledged the given number of jobs.
func work(nc *nats.Conn, jobs int) error {
	done := make(chan error, jobs)
	for range 2 {
		_, err := nc.QueueSubscribe("plain.work", "workers", func(job *nats.Msg) {
			fmt.Printf("done: %s\n", job.Data)
			done <- job.Respond([]byte("+ACK")) // "-NAK" asks for a retry, and "+TERM" gives up
		})
		if err != nil {
			return err
		}
	}
	for range jobs {
		select {
		case err := <-done:
			if err != nil {
				return err
			}
		case <-time.After(timeout):
			return errors.New("timed out waiting for a job")
		}
	}
	return nc.Flush()
}

// reply has the fields of a PubAck. API replies report errors in the same way.
type reply struct {
	Stream   string `json:"stream"`
	Sequence uint64 `json:"seq"`
	Error    *struct {
		Code        int    `json:"err_code"`
		Description string `json:"description"`
	} `json:"error"`
}

// request is Request with headers. A rejection arrives as an ordinary reply, so it checks the reply's error field.
func request(nc *nats.Conn, subject, body string, header nats.Header) (reply, error) {
	var r reply
	msg, err := nc.RequestMsg(&nats.Msg{Subject: subject, Header: header, Data: []byte(body)}, timeout)
	if err == nil {
		err = json.Unmarshal(msg.Data, &r)
	}
	if err != nil {
		return r, fmt.Errorf("%s: %w", subject, err)
	}
	if r.Error != nil {
		return r, fmt.Errorf("%s: %s (%d)", subject, r.Error.Description, r.Error.Code)
	}
	return r, nil
}
