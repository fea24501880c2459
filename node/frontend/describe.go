package frontend

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/monitor"
	"github.com/holdfast-mq/holdfast/replication"
)

// Describe returns what a JetStream report shows besides the streams, as this node sees it.
func (f *Frontend) Describe() *monitor.Server {
	quotas := f.Quotas()
	info := &monitor.Server{
		ID: f.Hub.ServerID(), Domain: f.Hub.Domain(), MaxMemory: quotas.MaxMemory, MaxStore: quotas.MaxStore,
		Meta: f.LocalClusterInfo(replication.Metadata), Voters: f.view.Voters(replication.Metadata),
	}
	for _, a := range f.Hub.Accounts() {
		if a.JetStream {
			info.Accounts = append(info.Accounts, monitor.Account{
				Name: a.Name, Limits: quotas.Account(a.Name), API: f.Server.APIStats(a.Name),
			})
		}
	}
	return info
}

// LocalClusterInfo describes a group as this node sees it. Only the leader knows the state of the replicas.
func (f *Frontend) LocalClusterInfo(group uint32) *jsapi.ClusterInfo {
	return cmp.Or(f.groups.DescribeGroup(group), &jsapi.ClusterInfo{})
}
