package metrics

import (
	"time"

	"github.com/holdfast-mq/holdfast/replication"
)

func collectCorruption(e emitter, g *replication.Group) {
	d := g.Damage()
	e.gauge("group_damaged", "Whether the group's local data is corrupt and not replaced yet.", boolValue(d != nil))
	if d != nil {
		e.withLabels("file", d.File).gauge("damage_info", "Always 1, for a corrupt group.", 1)
	}
}

func collectGroup(e emitter, g *replication.Group) {
	st := g.Status()
	voters := 0
	for _, m := range st.Members {
		if m.Voter {
			voters++
		}
	}
	e.gauge("raft_leader", "Whether this node leads the group.", boolValue(st.Role == replication.RoleLeader))
	e.gauge("raft_replicating", "Whether the group works, as far as this node sees.", boolValue(st.Replicating))
	e.gauge("raft_term", "Raft term.", float64(st.Term))
	e.gauge("raft_commit_index", "Highest index known to be committed.", float64(st.Commit))
	e.gauge("raft_applied_index", "Last index applied here.", float64(st.Applied))
	e.gauge("raft_last_log_index", "Last index in the log here.", float64(st.LastLog))
	e.gauge("raft_members", "Replicas of the group.", float64(len(st.Members)))
	e.gauge("raft_voters", "Voters of the group.", float64(voters))
	e.counter("raft_instances_total", "Raft instances created for the replica.", float64(st.Instances))
	for _, p := range g.Progress() {
		e := e.withLabels("replica", p.Server)
		e.gauge("raft_peer_lag_entries", "Entries another replica has not acknowledged, seen by the leader.",
			float64(st.LastLog-min(p.Match, st.LastLog)))
		if p.Contact >= 0 {
			e.gauge("raft_peer_contact_seconds", "Time since another replica replied to the leader.",
				p.Contact.Seconds())
		}
	}
}

func collectLog(e emitter, g *replication.Group) {
	s := g.LogStats()
	e.counter("log_fsyncs_total", "Data syncs of log segments.", float64(s.Syncs))
	e.counter("log_fsync_seconds_total", "Time spent in log syncs.", s.SyncTime.Seconds())
	e.gauge("log_fsync_last_seconds", "Duration of the last log sync.", s.LastSync.Seconds())
	e.gauge("log_fsync_max_seconds", "Duration of the longest log sync.", s.MaxSync.Seconds())
	e.counter("log_entries_total", "Entries written.", float64(s.Entries))
	e.counter("log_batches_total", "Batches written, one fsync each.", float64(s.Batches))
	e.counter("log_written_bytes_total", "Bytes of batches.", float64(s.BatchBytes))
	e.gauge("log_live_bytes", "Bytes of log in use.", float64(s.LiveBytes))
	e.gauge("log_disk_bytes", "Size of the log's files, spares included.", float64(s.DiskBytes))
}

func collectStore(e emitter, g *replication.Group) {
	s := g.Reader().Stats()
	e.gauge("store_disk_bytes", "Size of the state's files.", float64(s.DiskBytes))
	e.gauge("store_memtable_bytes", "State not written to tables yet.", float64(s.MemTableBytes))
	e.gauge("store_compaction_debt_bytes", "Bytes that compactions have to move.", float64(s.CompactionDebt))
	e.gauge("store_read_amplification", "Tables a read may look at.", float64(s.ReadAmp))
	e.counter("store_flushes_total", "Flushes of memtables.", float64(s.Flushes))
	e.counter("store_compactions_total", "Compactions.", float64(s.Compactions))
	e.counter("store_missing_payloads_total", "History records stored without a payload, because their job was missing.",
		float64(s.MissingPayloads))
}

// collectClock sends the state of a group's clock.
func collectClock(e emitter, g *replication.Group) {
	h := g.Clock().Health()
	if h.Running {
		e.gauge("clock_behind_seconds", "How far the median of the wall clocks is ahead of the group's clock.",
			time.Duration(h.Median-h.Now).Seconds())
	}
	e.gauge("clock_offset_seconds", "How far accept-clock --backwards has confirmed that the group's clock is ahead.",
		h.Offset.Seconds())
	e.gauge("clock_age_wait_seconds", "Time until expiry by age resumes.", h.AgeWait.Seconds())
}
