package scenarios_test

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Short names for the parts of the harness that most tests use.
type (
	Config       = ingresstest.Config
	Msg          = ports.Msg
	Quotas       = quota.Limits
	engineStream = ingresstest.EngineStream
	m            = ingresstest.M
	sent         = ingresstest.Sent
	storeView    = ingresstest.Store
)

const redriveS = ingresstest.RedriveSubject

var (
	batchAck    = ingresstest.BatchAck
	header      = ingresstest.Header
	importBatch = ingresstest.ImportBatch
	maxFile     = ingresstest.MaxFile
	oldMessage  = ingresstest.OldMessage
	pass        = ingresstest.Advance
	wait        = ingresstest.Wait
	withAck     = ingresstest.WithAck
)

// node lets the tests of this package add methods to a Node.
type node struct{ *ingresstest.Node }

// inWorld runs a test in virtual time with one node, n, that leads everything.
func inWorld(t *testing.T, cfg Config, f func(t *testing.T, n *node)) {
	t.Helper()
	ingresstest.Run(t, cfg, func(t *testing.T, n *ingresstest.Node) { f(t, &node{n}) })
}

func (n *node) addNode(name string, cfg Config) *node { return &node{n.AddNode(name, cfg)} }

func must[T any](n *node, verb string, req any) T {
	n.T.Helper()
	return ingresstest.MustRequest[T](n.Node, verb, req)
}

func TestMain(m *testing.M) {
	// These tests let days pass. Those of held requests and lost pulls are in package ingress, and use the real intervals.
	request.RetryEvery, pullwatch.ProbeEvery = time.Second, time.Minute
	goleak.VerifyTestMain(m)
}
