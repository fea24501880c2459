package monitor

import (
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

type jszReply struct {
	jszUsage

	ID              string        `json:"server_id"`
	Now             time.Time     `json:"now"`
	Config          jszConfig     `json:"config"`
	Streams         int           `json:"streams"`
	StreamsLeader   int           `json:"streams_leader,omitempty"`
	Consumers       int           `json:"consumers"`
	ConsumersLeader int           `json:"consumers_leader,omitempty"`
	Messages        uint64        `json:"messages"`
	Bytes           uint64        `json:"bytes"`
	Meta            *jszMeta      `json:"meta_cluster,omitempty"`
	Details         []*jszAccount `json:"account_details,omitempty"`
	Total           int           `json:"total"`
}

type jszUsage struct {
	Memory         uint64         `json:"memory"`
	Store          uint64         `json:"storage"`
	ReservedMemory uint64         `json:"reserved_memory"`
	ReservedStore  uint64         `json:"reserved_storage"`
	Accounts       int            `json:"accounts"`
	HAAssets       int            `json:"ha_assets"`
	API            jsapi.APIStats `json:"api"`
}

type jszConfig struct {
	MaxMemory  int64  `json:"max_memory"`
	MaxStore   int64  `json:"max_storage"`
	SyncAlways bool   `json:"sync_always"`
	Domain     string `json:"domain,omitempty"`
}

type jszMeta struct {
	Name     string           `json:"name,omitempty"`
	Leader   string           `json:"leader,omitempty"`
	Peer     string           `json:"peer,omitempty"`
	Replicas []jsapi.PeerInfo `json:"replicas,omitempty"`
	Size     int              `json:"cluster_size"`
	Quorum   int              `json:"quorum_needed"`
}

type jszAccount struct {
	jszUsage

	Name    string      `json:"name"`
	ID      string      `json:"id"`
	Streams []jszStream `json:"stream_detail,omitempty"`
}

type jszStream struct {
	Name           string                `json:"name"`
	Created        time.Time             `json:"created"`
	Cluster        *jsapi.ClusterInfo    `json:"cluster,omitempty"`
	Config         *jsapi.StreamConfig   `json:"config,omitempty"`
	State          *jsapi.StreamState    `json:"state"`
	Consumers      []*jsapi.ConsumerInfo `json:"consumer_detail,omitempty"`
	RaftGroup      string                `json:"stream_raft_group,omitempty"`
	ConsumerGroups []jszRaftGroup        `json:"consumer_raft_groups,omitempty"`
}

type jszRaftGroup struct {
	Name      string `json:"name"`
	RaftGroup string `json:"raft_group"`
}

// jszBuilder turns a complete report into a reply. It changes the report.
type jszBuilder struct {
	node    string
	server  *Server
	options *jszOptions
	report  *Report
}

func (b *jszBuilder) build() (*jszReply, error) {
	out, details := b.begin()
	for i := range b.report.Streams {
		s := &b.report.Streams[i]
		led := b.report.Group(s.Group).Leader == b.node
		out.count(s)
		if b.options.raft && led {
			out.StreamsLeader++
			out.ConsumersLeader += len(s.Consumers)
		}
		account := details[s.Account]
		if account == nil {
			continue
		}
		// As in JetStream, an account is charged for each replica.
		account.add(s.Config, s.State.Bytes*uint64(max(s.Config.Replicas, 1)), 0)
		if !b.options.streams || b.options.streamLeaderOnly && !led {
			continue
		}
		detail, err := b.stream(s)
		if err != nil {
			return nil, err
		}
		account.Streams = append(account.Streams, detail)
	}
	return out, nil
}

// begin returns a reply without streams, and its accounts by name.
func (b *jszBuilder) begin() (out *jszReply, details map[string]*jszAccount) {
	s := b.server
	out = &jszReply{
		ID: s.ID, Now: b.report.Now, Total: len(s.Accounts),
		Config: jszConfig{MaxMemory: s.MaxMemory, MaxStore: s.MaxStore, SyncAlways: true, Domain: s.Domain},
	}
	out.Accounts = len(s.Accounts)
	for _, a := range s.Accounts {
		out.API.Level = a.API.Level
		out.API.Total += a.API.Total
		out.API.Errors += a.API.Errors
	}
	// KEDA always sets acc. If it saw a cluster, it would search for the consumer's leader under host names of its
	// own making, and keep asking that node after it has failed. Any node's reply is right, so it need not.
	if m := s.Meta; len(m.Replicas) > 0 && b.options.account == "" {
		out.Meta = &jszMeta{
			Name: m.Name, Leader: m.Leader, Peer: m.Leader, Replicas: m.Replicas, Size: s.Voters, Quorum: s.Voters/2 + 1,
		}
	}
	details = make(map[string]*jszAccount)
	for _, a := range b.options.selectAccounts(s.Accounts) {
		d := &jszAccount{Name: a.Name, ID: a.Name}
		// JetStream shows an account's limits here, and -1 as an unsigned number.
		d.ReservedMemory, d.ReservedStore, d.API = uint64(a.Limits.MaxMemory), uint64(a.Limits.MaxStore), a.API
		details[a.Name], out.Details = d, append(out.Details, d)
	}
	return out, details
}

func (r *jszReply) count(s *ingress.StreamReport) {
	r.Streams++
	r.Consumers += len(s.Consumers)
	r.Messages += s.State.Msgs
	r.Bytes += s.State.Bytes
	r.add(s.Config, s.State.Bytes, uint64(max(s.Config.MaxBytes, 0)))
}

func (u *jszUsage) add(cfg *jsapi.StreamConfig, used, reserved uint64) {
	if cfg.Storage == jsapi.MemoryStorage {
		u.Memory, u.ReservedMemory = u.Memory+used, u.ReservedMemory+reserved
	} else {
		u.Store, u.ReservedStore = u.Store+used, u.ReservedStore+reserved
	}
}

func (b *jszBuilder) stream(s *ingress.StreamReport) (jszStream, error) {
	o, cluster := b.options, b.report.Group(s.Group).Cluster
	out := jszStream{Name: s.Name, Created: s.Created, Cluster: cluster, State: &s.State}
	if o.config {
		out.Config = s.Config
	}
	if o.raft {
		out.RaftGroup = strconv.FormatUint(uint64(s.Group), 10)
	}
	if !o.consumers {
		return out, nil
	}
	for i := range s.Consumers {
		c := &s.Consumers[i]
		if c.Counting {
			return out, fmt.Errorf("the messages of consumer %q of stream %q are still being counted", c.Name, s.Name)
		}
		c.Cluster, c.TimeStamp = cluster, b.report.Now
		if !o.config {
			c.Config = nil
		}
		if o.raft {
			out.ConsumerGroups = append(out.ConsumerGroups, jszRaftGroup{c.Name, out.RaftGroup})
		}
		out.Consumers = append(out.Consumers, &c.ConsumerInfo)
	}
	return out, nil
}
