package ingresstest

import (
	"context"
	"reflect"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Surroundings is everything that a server needs of its node.
type Surroundings interface {
	ports.Cluster
	ports.Peers
	ports.Hub
}

// Config configures a server of a test. Each further field that is set replaces the method of the same name.
type Config struct {
	ports.Config

	Receivers            ports.Receivers
	FeatureLevel         func() int
	Layout               func() *ports.Layout
	AgesTrusted          func(group uint32) bool
	Open                 func() bool
	GroupFull            func(group uint32) bool
	DiskSpare            func() int64
	ArchiverBehind       func() bool
	Voters               func(group uint32) int
	DescribeGroup        func(group uint32) *jsapi.ClusterInfo
	DescribeFromLeader   func(ctx context.Context, group uint32) *jsapi.ClusterInfo
	ReadIndex            func(ctx context.Context, group uint32) error
	RepliesWithoutLeader func() bool
	Resign               func(group uint32)
	StepDown             func(ctx context.Context, group uint32, to string) error
	TurnObserver         func(group uint32) func(time.Duration)
	ObservePublish       func(level jsapi.AckLevel, took time.Duration)
	AskLeader            func(ctx context.Context, group uint32, query []byte) ([]byte, error)
	PeerAPIStats         func(ctx context.Context, account string) jsapi.APIStats
	AwaitSuccessor       func(ctx context.Context, group uint32, term uint64, pulls bool) error
	AnnounceHandover     func(ctx context.Context, group uint32, page []byte)
	PassHandover         func(ctx context.Context, group uint32, page []byte) error
	PassWorkers          func(ctx context.Context, group uint32, page []byte) error
	CallMover            func(ctx context.Context, group uint32, step []byte) ([]byte, error)
	RelayGets            func(ctx context.Context, node string, group uint32, page []byte) error
	CollectWorkers       func(ctx context.Context, group uint32, each func([]byte))
	AskReceived          func(ctx context.Context, group uint32, page []byte) [][]byte
	PauseClient          func(ctx context.Context, account, inbox string, issued time.Time, d time.Duration)
	Subscribed           func(account, subject string) bool
	CheckSubject         func(subject string) error
	Imported             func(account, subject string) bool
	Detached             func(account string) bool
	Backlog              func(ctx context.Context) (int, map[string][]string)
}

// For returns the configuration of a server in the given surroundings.
func (c *Config) For(name string, surroundings Surroundings) ports.Config {
	cfg, o := c.Config, &overridden{surroundings, *c}
	cfg.Cluster, cfg.Peers, cfg.Hub = o, o, o
	cfg.Node, cfg.Logger, cfg.Version = name, zap.NewNop(), "2.15.2"
	return cfg
}

type overridden struct {
	Surroundings
	cfg Config
}

// or returns override, unless that is nil.
func or[T any](override, usual T) T {
	if reflect.ValueOf(&override).Elem().IsNil() {
		return usual
	}
	return override
}

func (o *overridden) Receivers() ports.Receivers {
	return or(o.cfg.Receivers, o.Surroundings.Receivers())
}
func (o *overridden) Layout() *ports.Layout { return or(o.cfg.Layout, o.Surroundings.Layout)() }
func (o *overridden) AgesTrusted(group uint32) bool {
	return or(o.cfg.AgesTrusted, o.Surroundings.AgesTrusted)(group)
}

func (o *overridden) FeatureLevel() int { return or(o.cfg.FeatureLevel, o.Surroundings.FeatureLevel)() }
func (o *overridden) Open() bool        { return or(o.cfg.Open, o.Surroundings.Open)() }
func (o *overridden) GroupFull(group uint32) bool {
	return or(o.cfg.GroupFull, o.Surroundings.GroupFull)(group)
}

func (o *overridden) ArchiverBehind() bool {
	return or(o.cfg.ArchiverBehind, o.Surroundings.ArchiverBehind)()
}

func (o *overridden) DiskSpare() int64 { return or(o.cfg.DiskSpare, o.Surroundings.DiskSpare)() }

func (o *overridden) Voters(group uint32) int { return or(o.cfg.Voters, o.Surroundings.Voters)(group) }

func (o *overridden) DescribeGroup(group uint32) *jsapi.ClusterInfo {
	return or(o.cfg.DescribeGroup, o.Surroundings.DescribeGroup)(group)
}

func (o *overridden) DescribeFromLeader(ctx context.Context, group uint32) *jsapi.ClusterInfo {
	return or(o.cfg.DescribeFromLeader, o.Surroundings.DescribeFromLeader)(ctx, group)
}

func (o *overridden) ReadIndex(ctx context.Context, group uint32) error {
	return or(o.cfg.ReadIndex, o.Surroundings.ReadIndex)(ctx, group)
}

func (o *overridden) RepliesWithoutLeader() bool {
	return or(o.cfg.RepliesWithoutLeader, o.Surroundings.RepliesWithoutLeader)()
}

func (o *overridden) Resign(group uint32) { or(o.cfg.Resign, o.Surroundings.Resign)(group) }

func (o *overridden) StepDown(ctx context.Context, group uint32, to string) error {
	return or(o.cfg.StepDown, o.Surroundings.StepDown)(ctx, group, to)
}

func (o *overridden) TurnObserver(group uint32) func(time.Duration) {
	return or(o.cfg.TurnObserver, o.Surroundings.TurnObserver)(group)
}

func (o *overridden) ObservePublish(level jsapi.AckLevel, took time.Duration) {
	or(o.cfg.ObservePublish, o.Surroundings.ObservePublish)(level, took)
}

func (o *overridden) AskLeader(ctx context.Context, group uint32, query []byte) ([]byte, error) {
	return or(o.cfg.AskLeader, o.Surroundings.AskLeader)(ctx, group, query)
}

func (o *overridden) PeerAPIStats(ctx context.Context, account string) jsapi.APIStats {
	return or(o.cfg.PeerAPIStats, o.Surroundings.PeerAPIStats)(ctx, account)
}

func (o *overridden) AwaitSuccessor(ctx context.Context, group uint32, term uint64, pulls bool) error {
	return or(o.cfg.AwaitSuccessor, o.Surroundings.AwaitSuccessor)(ctx, group, term, pulls)
}

func (o *overridden) AnnounceHandover(ctx context.Context, group uint32, page []byte) {
	or(o.cfg.AnnounceHandover, o.Surroundings.AnnounceHandover)(ctx, group, page)
}

func (o *overridden) PassHandover(ctx context.Context, group uint32, page []byte) error {
	return or(o.cfg.PassHandover, o.Surroundings.PassHandover)(ctx, group, page)
}

func (o *overridden) PassWorkers(ctx context.Context, group uint32, page []byte) error {
	return or(o.cfg.PassWorkers, o.Surroundings.PassWorkers)(ctx, group, page)
}

func (o *overridden) CallMover(ctx context.Context, group uint32, step []byte) ([]byte, error) {
	return or(o.cfg.CallMover, o.Surroundings.CallMover)(ctx, group, step)
}

func (o *overridden) RelayGets(ctx context.Context, node string, group uint32, page []byte) error {
	return or(o.cfg.RelayGets, o.Surroundings.RelayGets)(ctx, node, group, page)
}

func (o *overridden) CollectWorkers(ctx context.Context, group uint32, each func([]byte)) {
	or(o.cfg.CollectWorkers, o.Surroundings.CollectWorkers)(ctx, group, each)
}

func (o *overridden) AskReceived(ctx context.Context, group uint32, page []byte) [][]byte {
	return or(o.cfg.AskReceived, o.Surroundings.AskReceived)(ctx, group, page)
}

func (o *overridden) PauseClient(ctx context.Context, account, inbox string, issued time.Time, d time.Duration) {
	or(o.cfg.PauseClient, o.Surroundings.PauseClient)(ctx, account, inbox, issued, d)
}

func (o *overridden) Subscribed(account, subject string) bool {
	return or(o.cfg.Subscribed, o.Surroundings.Subscribed)(account, subject)
}

func (o *overridden) CheckSubject(subject string) error {
	return or(o.cfg.CheckSubject, o.Surroundings.CheckSubject)(subject)
}

func (o *overridden) Imported(account, subject string) bool {
	return or(o.cfg.Imported, o.Surroundings.Imported)(account, subject)
}

func (o *overridden) Detached(account string) bool {
	return or(o.cfg.Detached, o.Surroundings.Detached)(account)
}

func (o *overridden) Backlog(ctx context.Context) (int, map[string][]string) {
	return or(o.cfg.Backlog, o.Surroundings.Backlog)(ctx)
}
