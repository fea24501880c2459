package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Stats are this node's counters since New, and the current size of its queues.
type Stats struct {
	// Publishes counts the publishes that reached a leader on this node, and Answers their PubAcks and errors.
	Publishes, Answers uint64
	// Deliveries counts the messages sent to consumers. Acks and Pulls count those received.
	Deliveries, Acks, Pulls uint64
	// Requests counts the API replies, and Errors those that were errors.
	Requests, Errors uint64
	// Refused counts the messages that were rejected because a queue was full or no leader was reachable.
	Refused uint64
	// UnknownHeaders counts publishes with a Holdfast header that has no effect.
	UnknownHeaders uint64
	// Unloads counts idle streams that were dropped from memory; see Config.MaxLoadedStreams.
	Unloads uint64
	// Held is the number of API requests that wait for a leader.
	Held int
	// QueuedBytes is the size of the events that wait for this node's engines.
	QueuedBytes int
}

// Stats returns the counters.
func (s *Server) Stats() Stats {
	e := s.engines.Stats()
	out := Stats{
		Publishes: e.Publishes, Answers: e.Answers, Deliveries: e.Deliveries, Acks: e.Acks, Pulls: e.Pulls,
		UnknownHeaders: e.UnknownHeaders, Unloads: e.Unloads, QueuedBytes: e.QueuedBytes, Held: s.held.Len(),
	}
	for _, a := range s.accounts.All() {
		n := a.Counts()
		out.Requests += n.Requests
		out.Errors += n.Errors
		out.Refused += n.Rejected
	}
	return out
}

// DeliveryPauses counts how often the deliveries of a group waited for their receivers.
func (s *Server) DeliveryPauses() uint64 { return s.pacer.Pauses() }

// ConnStatus returns the state of each account's client connection.
func (s *Server) ConnStatus() map[string]conn.Status { return s.accounts.ConnStatus() }

// LinkLosses counts the links of all accounts that were lost.
func (s *Server) LinkLosses() (losses uint64) { return s.accounts.LinkLosses() }

// LinkDown reports whether the link of any account is down, and since when.
func (s *Server) LinkDown() (since time.Time, down bool) { return s.accounts.LinkDown() }

// Republished returns how many copies of stored messages this node has sent, and how many it had to drop.
func (s *Server) Republished() (sent, dropped uint64) {
	return s.copies.Counts()
}

// APIStats counts the API requests of an account that this node has answered since it started.
func (s *Server) APIStats(account string) jsapi.APIStats {
	return metaapi.APIStats(s.accounts.Get(account))
}

// Firings returns how many firings of schedules stored a message under this node's leadership, and how many were
// skipped: as duplicates of a unique job, or because the stream rejected the message.
func (s *Server) Firings() (stored, duplicate, rejected uint64) {
	return s.engines.Firings()
}

// JobRecordsDropped returns how many jobs ended under this node's leadership without the record that their queue's
// history stream should have taken.
func (s *Server) JobRecordsDropped() uint64 { return s.engines.RecordsDropped() }

// JobRecordsEvicted returns how many records were removed early under this node's leadership, to leave the space of a
// disk or a quota to jobs.
func (s *Server) JobRecordsEvicted() uint64 { return s.engines.RecordsEvicted() }

// HistoriesCrowdDisk reports whether job histories lose records, or soon will, because of this node's disk.
func (s *Server) HistoriesCrowdDisk() bool { return s.histories.DiskCrowded() }

// QuotaUsage returns every byte limit with the usage of the whole cluster, as this node knows it.
func (s *Server) QuotaUsage() []jsapi.QuotaUsage { return s.quota.Report() }

// JobIndexFaults describes each consumer of a job queue led by this node whose index is inconsistent, and each whose index
// was rebuilt in the last 15 minutes.
//
// The inconsistent ones include each stream that is quarantined because of an invalid row.
func (s *Server) JobIndexFaults() (inconsistent, rebuilt []string) { return s.engines.IndexFaults() }

// UnservedSubjects describes each stream led by this node that has a subject which cannot be subscribed.
func (s *Server) UnservedSubjects() []string {
	return s.engines.UnservedSubjects()
}
