package archiver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

// A node that exceeds these times is left for the next one. It may have to ask several holders for a page.
const (
	cutTimeout  = 4 * time.Second
	pageTimeout = 15 * time.Second
)

// A nodeError is a failure that another node may not have.
type nodeError struct{ error }

func (e nodeError) Unwrap() error { return e.error }

// A tokenError is a node's rejection of the admin token.
type tokenError struct{ error }

// nodes are the admin addresses of the cluster, of which one is in use.
type nodes struct {
	flags     *operate.Flags
	addresses []string
	position  int
	current   *node
	// accepted is set once a node has accepted the token. Until then, rejections counts the nodes in a row that did not.
	accepted   bool
	rejections int
}

// A node is safe for concurrent use.
type node struct {
	client     *operate.Flags
	disconnect func()
}

func newNodes(flags *operate.Flags) (*nodes, error) {
	n := &nodes{flags: flags}
	for address := range strings.SplitSeq(flags.Admin, ",") {
		address = strings.TrimSpace(address)
		if _, _, err := flags.KeepConnected(address); err != nil {
			return nil, shell.Usage(err)
		}
		n.addresses = append(n.addresses, address)
	}
	client, disconnect, err := flags.KeepConnected(n.addresses[0])
	n.current = &node{client, disconnect}
	return n, err
}

// useNext also reads the certificates again, and resolves a name again.
func (n *nodes) useNext() {
	n.position = (n.position + 1) % len(n.addresses)
	n.current.disconnect()
	if client, disconnect, err := n.flags.KeepConnected(
		n.addresses[n.position],
	); err == nil { // else the CA is being renewed
		n.current = &node{client, disconnect}
	}
}

// cut asks the current node for a cut, and reports the age of the archive to it.
func (n *nodes) cut(ctx context.Context, ageSeconds float64) (*shipping.Cut, error) {
	if math.IsInf(ageSeconds, 1) {
		ageSeconds = -1
	}
	cut, err := n.current.cut(ctx, &shipping.Request{ArchiveAge: &ageSeconds})
	n.accepted = n.accepted || err == nil
	n.rejections++
	if !errors.As(err, new(tokenError)) {
		n.rejections = 0
	}
	return cut, err
}

// rejectToken reports whether every node has rejected a token that has never worked. A later rejection may be part of a
// rotation.
func (n *nodes) rejectToken() bool { return !n.accepted && n.rejections >= len(n.addresses) }

func (n *nodes) close() { n.current.disconnect() }

// post returns the body of a successful reply, which the caller closes.
func (n *node) post(ctx context.Context, route string, request *shipping.Request) (io.ReadCloser, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	resp, err := n.client.SendBody(ctx, http.MethodPost, n.client.Admin, "/archive/"+route, bytes.NewReader(body))
	if err != nil {
		return nil, nodeError{err}
	}
	switch resp.StatusCode {
	case http.StatusOK:
		return resp.Body, nil
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		err = errors.New("it cannot serve an archive; check --admin")
	case http.StatusUnauthorized, http.StatusForbidden:
		err = tokenError{operate.ReplyError(resp)}
	default:
		err = operate.ReplyError(resp)
	}
	_ = resp.Body.Close() // read only
	return nil, n.failure(err)
}

func (n *node) failure(err error) error {
	if err == nil {
		return nil
	}
	return nodeError{fmt.Errorf("the node at %s: %w", n.client.Admin, err)}
}

func (n *node) ask(ctx context.Context, route string, request *shipping.Request, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	body, err := n.post(ctx, route, request)
	if err != nil {
		return nil, err
	}
	reply, err := io.ReadAll(body)
	return reply, n.failure(errors.Join(err, body.Close()))
}

func (n *node) cut(ctx context.Context, request *shipping.Request) (*shipping.Cut, error) {
	reply, err := n.ask(ctx, "cut", request, cutTimeout)
	if err != nil {
		return nil, err
	}
	cut := new(shipping.Cut)
	if json.Unmarshal(reply, cut) != nil || cut.Cluster == "" || strings.ContainsAny(cut.Cluster, "/.") {
		return nil, n.failure(errors.New("its reply is not that of a node; check --admin"))
	}
	return cut, nil
}

func (n *node) keptCuts(ctx context.Context, request *shipping.Request) (cuts []*shipping.Cut, _ error) {
	reply, err := n.ask(ctx, "kept", request, pageTimeout)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(reply, &cuts)
	return cuts, n.failure(err)
}

func (n *node) log(ctx context.Context, request *shipping.Request) (shipping.Page, error) {
	reply, err := n.ask(ctx, "log", request, pageTimeout)
	if err != nil {
		return shipping.Page{}, err
	}
	page, err := shipping.DecodePage(reply)
	return page, n.failure(err)
}
