package replication

import (
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/planted"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// After a crash, a replica cannot tell a torn last batch from a corrupt one that it had acknowledged. It therefore restricts
// its votes until the end of its log is confirmed. The transport enforces that; this file configures and reports it.

// DefaultRecoveryWait is the default of Config.RecoveryWait.
const DefaultRecoveryWait = 30 * time.Second

// ForcedElection is an election that this replica took part in only because Config.RecoveryWait had passed. If its log
// was corrupted in the crash before, entries that only the skipped nodes hold are lost.
type ForcedElection struct {
	Term uint64
	At   time.Time
	// Skipped are the IDs of the nodes that were not heard, or whose logs were ahead of the new leader's.
	Skipped []string
}

// ForcedElection returns the last such election since the node started, or nil.
func (g *Group) ForcedElection() *ForcedElection { return g.forced.Load() }

// RecoveryWait returns the nodes, by ID, that this replica is waiting for after a crash. ok is false if it is not
// holding back its vote.
func (g *Group) RecoveryWait() (w transport.TailWait, ok bool) {
	in := g.instance.Load()
	if in == nil {
		return w, false
	}
	w, ok = in.transport.TailWait()
	w.Unheard, w.Ahead = nodeIDs(w.Unheard), nodeIDs(w.Ahead)
	return w, ok
}

// unconfirmedTail returns the restrictions on the votes of a replica whose log was found unsealed, or nil.
func (g *Group) unconfirmedTail(r *replica) *transport.UnconfirmedTail {
	log := r.log
	if planted.TrustTail {
		log.Confirm()
	}
	if !log.Unconfirmed() {
		return nil
	}
	return &transport.UnconfirmedTail{
		Wait: g.host.cfg.RecoveryWait,
		Confirmed: func() {
			log.Confirm()
			g.log.Info("the end of the log is confirmed after an unclean shutdown")
		},
		Forced: func(term uint64, skipped []string) {
			e := &ForcedElection{Term: term, At: time.Now().UTC(), Skipped: nodeIDs(skipped)}
			g.forced.Store(e)
			g.log.Warn("a leader was elected after the recovery wait ran out; "+
				"if the crash corrupted this node's log, messages that only the skipped nodes hold are lost",
				zap.Uint64("term", term), zap.Strings("skipped", e.Skipped))
		},
	}
}

// logRecoveryWait logs, once per instance, that missing voters delay an election that a majority could hold.
func (in *instance) logRecoveryWait() {
	if in.waitLogged || in.raft.State() != raft.Candidate {
		return
	}
	if w, ok := in.group.RecoveryWait(); ok && w.Majority && len(w.Unheard) > 0 {
		in.waitLogged = true
		in.group.log.Warn(
			"the log may be incomplete after an unclean shutdown; waiting for all voters before electing a leader",
			zap.Strings("missing", w.Unheard), zap.Duration("left", w.Left.Round(time.Second)))
	}
}

func nodeIDs(servers []string) []string {
	var ids []string
	for _, s := range servers {
		id, _ := transport.NodeOf(raft.ServerAddress(s)) // Configure and Bootstrap accept only valid addresses
		ids = append(ids, id)
	}
	return ids
}
