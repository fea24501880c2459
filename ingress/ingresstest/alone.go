package ingresstest

import (
	"context"
	"errors"
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Alone is the surroundings of a healthy node that has one group and reaches no other node. The test alone decides who
// leads, so requests to transfer leadership have no effect.
type Alone struct {
	Name   string
	Client ports.Conn
	Leaf   ports.Link
}

var (
	oneGroup   = &ports.Layout{Groups: []uint32{1}, Open: []uint32{1}}
	errNoPeers = errors.New("no other node is reachable")
)

// The methods of ports.Cluster.

func (Alone) Layout() *ports.Layout                          { return oneGroup }
func (Alone) Now() int64                                     { return time.Now().UnixNano() }
func (Alone) AgesTrusted(uint32) bool                        { return true }
func (Alone) Open() bool                                     { return true }
func (Alone) GroupsOpening() bool                            { return false }
func (Alone) FeatureLevel() int                              { return math.MaxInt }
func (Alone) FeatureLevelHold() string                       { return "" }
func (Alone) GroupFull(uint32) bool                          { return false }
func (Alone) ArchiverBehind() bool                           { return false }
func (Alone) DiskSpare() int64                               { return 1 << 40 }
func (Alone) Voters(uint32) int                              { return 1 }
func (Alone) ReadIndex(context.Context, uint32) error        { return nil }
func (Alone) RepliesWithoutLeader() bool                     { return true }
func (Alone) Resign(uint32)                                  {}
func (Alone) StepDown(context.Context, uint32, string) error { return record.ErrRefused }
func (Alone) ForTerm(cfg ports.Config) ports.Config          { return cfg }
func (Alone) TurnObserver(uint32) func(time.Duration)        { return func(time.Duration) {} }
func (Alone) ObservePublish(jsapi.AckLevel, time.Duration)   {}
func (a Alone) DescribeGroup(uint32) *jsapi.ClusterInfo      { return &jsapi.ClusterInfo{Leader: a.Name} }

func (a Alone) DescribeFromLeader(_ context.Context, group uint32) *jsapi.ClusterInfo {
	return a.DescribeGroup(group)
}

// The methods of ports.Peers.

func (Alone) AskLeader(context.Context, uint32, []byte) ([]byte, error)  { return nil, errNoPeers }
func (Alone) PeerAPIStats(context.Context, string) jsapi.APIStats        { return jsapi.APIStats{} }
func (Alone) AwaitSuccessor(context.Context, uint32, uint64, bool) error { return errNoPeers }
func (Alone) AnnounceHandover(context.Context, uint32, []byte)           {}
func (Alone) PassHandover(context.Context, uint32, []byte) error         { return errNoPeers }
func (Alone) PassWorkers(context.Context, uint32, []byte) error          { return errNoPeers }
func (Alone) CallMover(context.Context, uint32, []byte) ([]byte, error)  { return nil, errNoPeers }
func (Alone) RelayGets(context.Context, string, uint32, []byte) error    { return errNoPeers }
func (Alone) CollectWorkers(context.Context, uint32, func([]byte))       {}
func (Alone) AskReceived(context.Context, uint32, []byte) [][]byte       { return nil }

func (Alone) PauseClient(context.Context, string, string, time.Time, time.Duration) {}

// The methods of ports.Hub, which has the one account A.

func (Alone) Accounts() []ports.Account {
	return []ports.Account{{Name: "A", JetStream: true, Isolated: true}}
}

func (a Alone) Conn(string) (ports.Conn, error)                  { return a.Client, nil }
func (a Alone) Link(string) (ports.Link, error)                  { return a.Leaf, nil }
func (a Alone) Subscribed(_, subject string) bool                { return a.Leaf.HasSubscriber(subject) }
func (Alone) Receivers() ports.Receivers                         { return UncountedReceivers{} }
func (Alone) Origins() ports.Origins                             { return noOrigins{} }
func (Alone) CheckSubject(string) error                          { return nil }
func (Alone) Imported(_, _ string) bool                          { return false }
func (Alone) BehindUplink(_, _ string) bool                      { return false }
func (Alone) Detached(string) bool                               { return false }
func (Alone) Backlog(context.Context) (int, map[string][]string) { return 4 << 20, nil }

// UncountedReceivers implements ports.Receivers for subscriptions whose messages cannot be counted, such as those behind
// a leafnode.
type UncountedReceivers struct{}

func (UncountedReceivers) Find(_, _ string) (subscription any, reachable bool) { return nil, true }
func (UncountedReceivers) LeafLimit(string) int                                { return 0 }
func (UncountedReceivers) BehindLeaf(_, _ string) bool                         { return false }
func (UncountedReceivers) Received(any) uint64                                 { return 0 }
func (UncountedReceivers) Server(any) (id string, routed bool)                 { return "", false }
func (UncountedReceivers) Name(any) string                                     { return "" }
func (UncountedReceivers) Language(any) string                                 { return "" }

// noOrigins implements ports.Origins for a hub without connections.
type noOrigins struct{}

func (noOrigins) Note(_, _ string)                                     {}
func (noOrigins) Describe(context.Context, string, string) []zap.Field { return nil }
