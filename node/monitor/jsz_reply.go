package monitor

import (
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Jsz is nats-server's report of JetStream.
type Jsz struct {
	JszUsage

	ID              string        `json:"server_id"`
	Now             time.Time     `json:"now"`
	Config          JszConfig     `json:"config"`
	Streams         int           `json:"streams"`
	StreamsLeader   int           `json:"streams_leader,omitempty"`
	Consumers       int           `json:"consumers"`
	ConsumersLeader int           `json:"consumers_leader,omitempty"`
	Messages        uint64        `json:"messages"`
	Bytes           uint64        `json:"bytes"`
	Meta            *JszMeta      `json:"meta_cluster,omitempty"`
	Details         []*JszAccount `json:"account_details,omitempty"`
	Total           int           `json:"total"`
}

// JszUsage is the usage of a server or an account.
type JszUsage struct {
	Memory         uint64         `json:"memory"`
	Store          uint64         `json:"storage"`
	ReservedMemory uint64         `json:"reserved_memory"`
	ReservedStore  uint64         `json:"reserved_storage"`
	Accounts       int            `json:"accounts"`
	HAAssets       int            `json:"ha_assets"`
	API            jsapi.APIStats `json:"api"`
}

// JszConfig holds the settings of a server.
type JszConfig struct {
	MaxMemory  int64  `json:"max_memory"`
	MaxStore   int64  `json:"max_storage"`
	SyncAlways bool   `json:"sync_always"`
	Domain     string `json:"domain,omitempty"`

	// Only the system account sees these.
	StoreDir     string        `json:"store_dir,omitempty"`
	SyncInterval time.Duration `json:"sync_interval,omitempty"`
	Strict       bool          `json:"strict,omitempty"`
}

// JszMeta is the metadata group.
type JszMeta struct {
	Name     string           `json:"name,omitempty"`
	Leader   string           `json:"leader,omitempty"`
	Peer     string           `json:"peer,omitempty"`
	Replicas []jsapi.PeerInfo `json:"replicas,omitempty"`
	Size     int              `json:"cluster_size"`
	Quorum   int              `json:"quorum_needed"`
}

// JszAccount is an account with JetStream.
type JszAccount struct {
	JszUsage

	Name    string      `json:"name"`
	ID      string      `json:"id"`
	Streams []JszStream `json:"stream_detail,omitempty"`
}

// JszStream is a stream with its consumers.
type JszStream struct {
	Name           string                   `json:"name"`
	Created        time.Time                `json:"created"`
	Cluster        *jsapi.ClusterInfo       `json:"cluster,omitempty"`
	Config         *jsapi.StreamConfig      `json:"config,omitempty"`
	State          *jsapi.StreamState       `json:"state"`
	Consumers      []*jsapi.ConsumerInfo    `json:"consumer_detail,omitempty"`
	Mirror         *jsapi.StreamSourceInfo  `json:"mirror,omitempty"`
	Sources        []jsapi.StreamSourceInfo `json:"sources,omitempty"`
	RaftGroup      string                   `json:"stream_raft_group,omitempty"`
	ConsumerGroups []JszRaftGroup           `json:"consumer_raft_groups,omitempty"`
}

// JszRaftGroup names the Raft group of a consumer.
type JszRaftGroup struct {
	Name      string `json:"name"`
	RaftGroup string `json:"raft_group"`
}

// BuildJsz turns a complete report into the reply of a node. It changes the report.
func BuildJsz(node string, server *Server, o JszOptions, report *Report) (*Jsz, error) {
	o.Streams = o.Streams || o.Consumers
	streamsOfAllAccounts := o.Streams && o.Account == ""
	o.Accounts = o.Accounts || streamsOfAllAccounts
	return (&jszBuilder{node: node, server: server, options: &o, report: report}).build()
}

type jszBuilder struct {
	node    string
	server  *Server
	options *JszOptions
	report  *Report
}

func (b *jszBuilder) build() (*Jsz, error) {
	out, details := b.newReply()
	for i := range b.report.Streams {
		s := &b.report.Streams[i]
		led := b.report.Group(s.Group).Leader == b.node
		out.countStream(s)
		if b.options.Raft && led {
			out.StreamsLeader++
			out.ConsumersLeader += s.State.Consumers
		}
		account := details[s.Account]
		if account == nil {
			continue
		}
		// As in JetStream, an account is charged for each replica.
		account.add(s.Config, s.State.Bytes*uint64(max(s.Config.Replicas, 1)), 0)
		leftToLeader := b.options.StreamLeaderOnly && !led
		if !b.options.Streams || leftToLeader {
			continue
		}
		detail, err := b.describeStream(s)
		if err != nil {
			return nil, err
		}
		account.Streams = append(account.Streams, detail)
	}
	return out, nil
}

// newReply returns a reply without streams, and its accounts by name.
func (b *jszBuilder) newReply() (out *Jsz, details map[string]*JszAccount) {
	s := b.server
	out = &Jsz{
		ID: s.ID, Now: b.report.Now, Total: len(s.Accounts),
		Config: JszConfig{MaxMemory: s.MaxMemory, MaxStore: s.MaxStore, SyncAlways: true, Domain: s.Domain},
	}
	out.Accounts, out.API = len(s.Accounts), s.API()
	if len(s.Meta.Replicas) > 0 {
		out.Meta = s.JszMeta()
	}
	details = make(map[string]*JszAccount)
	for _, a := range b.options.selectAccounts(s.Accounts) {
		d := &JszAccount{Name: a.Name, ID: a.Name}
		// JetStream shows an account's limits here, and -1 as an unsigned number.
		d.ReservedMemory = uint64(a.Limits.MaxMemory)
		d.ReservedStore = uint64(a.Limits.MaxStore)
		d.API = a.API
		details[a.Name], out.Details = d, append(out.Details, d)
	}
	return out, details
}

func (r *Jsz) countStream(s *engine.StreamReport) {
	r.Streams++
	r.Consumers += s.State.Consumers
	r.Messages += s.State.Msgs
	r.Bytes += s.State.Bytes
	r.add(s.Config, s.State.Bytes, uint64(max(s.Config.MaxBytes, 0)))
}

func (u *JszUsage) add(cfg *jsapi.StreamConfig, used, reserved uint64) {
	if cfg.Storage == jsapi.MemoryStorage {
		u.Memory, u.ReservedMemory = u.Memory+used, u.ReservedMemory+reserved
	} else {
		u.Store, u.ReservedStore = u.Store+used, u.ReservedStore+reserved
	}
}

func (b *jszBuilder) describeStream(s *engine.StreamReport) (JszStream, error) {
	o, cluster := b.options, b.report.Group(s.Group).Cluster
	out := JszStream{
		Name: s.Name, Created: s.Created, Cluster: cluster, State: &s.State, Mirror: s.Mirror, Sources: s.Sources,
	}
	if o.Config {
		out.Config = s.Config
	}
	if o.Raft {
		out.RaftGroup = strconv.FormatUint(uint64(s.Group), 10)
	}
	if !o.Consumers {
		return out, nil
	}
	for i := range s.Consumers {
		c := &s.Consumers[i]
		if c.Counting {
			return out, fmt.Errorf("the messages of consumer %q of stream %q are still being counted", c.Name, s.Name)
		}
		c.Cluster, c.TimeStamp = cluster, b.report.Now
		if !o.Config {
			c.Config = nil
		}
		if o.Raft {
			out.ConsumerGroups = append(out.ConsumerGroups, JszRaftGroup{c.Name, out.RaftGroup})
		}
		out.Consumers = append(out.Consumers, &c.ConsumerInfo)
	}
	return out, nil
}
