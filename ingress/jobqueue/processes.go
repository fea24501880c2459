package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// One worker process can run the jobs of queues in several Raft groups. To blame a crash of that process on the right job,
// the leaders of the groups exchange what each process runs; see jobs.Processes.

// A ProcessReport tells the leaders of other groups what the worker processes of each account run for one group.
type ProcessReport struct {
	Group    uint32                 `json:"group"`
	Accounts map[string]jobs.Report `json:"accounts,omitempty"`
}

// Peers are the leaders of the other groups.
type Peers interface {
	// Own returns the number of this group, and whether there are others.
	Own() (group uint32, shared bool)
	// Send passes a report to WorkerProcesses.Answer of each other leader, without waiting. It calls receive with each
	// reply, on the engine's goroutine.
	Send(report *ProcessReport, receive func(*ProcessReport))
}

// WorkerProcesses holds the jobs.Processes of each account in a group, and exchanges their reports with the other groups.
type WorkerProcesses struct {
	group      *leader.Group
	peers      Peers
	byAccount  map[string]*jobs.Processes
	exchanging bool
}

func (w *WorkerProcesses) forAccount(account string) *jobs.Processes {
	if w.byAccount[account] == nil {
		w.byAccount[account] = jobs.NewProcesses(w)
	}
	return w.byAccount[account]
}

// Own implements jobs.Groups.
func (w *WorkerProcesses) Own() (group uint32, shared bool) { return w.peers.Own() }

// Exchange implements jobs.Groups.
func (w *WorkerProcesses) Exchange() {
	if !w.exchanging {
		w.exchanging = true
		w.group.Post(w.sendReport)
	}
}

// sendReport sends this group's report, and repeats that while it is needed. It also sends the first report that is no
// longer needed, so that the other groups lift their restrictions on the processes.
func (w *WorkerProcesses) sendReport() {
	report, needed := w.buildReport()
	w.peers.Send(report, w.receiveReport)
	w.exchanging = needed
	if needed {
		w.group.Later(jobs.ReportEvery, w.sendReport)
	}
}

func (w *WorkerProcesses) buildReport() (all *ProcessReport, needed bool) {
	all = &ProcessReport{Accounts: map[string]jobs.Report{}}
	all.Group, _ = w.Own()
	for account, processes := range w.byAccount {
		report, neededHere := processes.Report(w.group.Clock.Now())
		if len(report) > 0 {
			all.Accounts[account] = report
		}
		needed = needed || neededHere
	}
	return all, needed
}

func (w *WorkerProcesses) receiveReport(report *ProcessReport) {
	for account, processes := range w.byAccount {
		processes.Receive(report.Group, report.Accounts[account], w.group.Clock.Now())
	}
}

// Answer takes the report of another group, and returns that of this one.
func (w *WorkerProcesses) Answer(report *ProcessReport) *ProcessReport {
	w.receiveReport(report)
	own, _ := w.buildReport()
	return own
}
