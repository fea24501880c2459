package scenarios_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Short names for the parts of the harness that most tests use.
type (
	Config       = ingresstest.Config
	Layout       = ports.Layout
	Msg          = ports.Msg
	Quotas       = quota.Limits
	ReportQuery  = engine.ReportQuery
	engineStream = ingresstest.EngineStream
	fakeConn     = ingresstest.Conn
	fakeLink     = ingresstest.Link
	fakeTerm     = ingresstest.Term
	m            = ingresstest.M
	readProbe    = ingresstest.ReadProbe
	sent         = ingresstest.Sent
	storeView    = ingresstest.Store
)

const (
	manyConsumers = ingresstest.ManyConsumers
	redriveS      = ingresstest.RedriveSubject
)

var (
	atomicHeader = ingresstest.AtomicHeader
	batchAck     = ingresstest.BatchAck
	header       = ingresstest.Header
	importBatch  = ingresstest.ImportBatch
	maxFile      = ingresstest.MaxFile
	oldMessage   = ingresstest.OldMessage
	pass         = ingresstest.Advance
	streamsOf    = ingresstest.StreamsOf
	wait         = ingresstest.Wait
	withAck      = ingresstest.WithAck
)

// node lets the tests of this package add methods to a Node.
type node struct{ *ingresstest.Node }

// pipelined configures a node that proposes every change at once, as others do only with full envelopes.
func pipelined() Config { return Config{Plan: plan.Config{InFlight: plan.DefaultInFlight}} }

// inWorld runs a test in virtual time with one node, n, that leads everything.
func inWorld(t *testing.T, cfg Config, f func(t *testing.T, n *node)) {
	t.Helper()
	ingresstest.Run(t, cfg, func(t *testing.T, n *ingresstest.Node) { f(t, &node{n}) })
}

func (n *node) addNode(name string, cfg Config) *node { return &node{n.AddNode(name, cfg)} }

func ask[T any](n *node, verb string, req any) T {
	n.T.Helper()
	return ingresstest.Request[T](n.Node, verb, req)
}

func must[T any](n *node, verb string, req any) T {
	n.T.Helper()
	return ingresstest.MustRequest[T](n.Node, verb, req)
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
