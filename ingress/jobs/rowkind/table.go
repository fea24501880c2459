package rowkind

// The rows of a job queue and of its consumers. A dead-letter stream uses the same kinds for what it saves of a job.
const (
	// Package jobs: the index of each consumer. A purge deletes Job to Dead, and GateState to GateTimer, as two ranges.
	Scheduler   = 1  // the counters and clocks of a consumer
	Lease       = 2  // by consumer sequence
	Job         = 3  // by sequence: a resumed, parked or dead job
	Entry       = 4  // by tenant, priority and time: a job that waits for delivery
	Lane        = 5  // by tenant and priority
	Turn        = 6  // by priority and time: when a lane is served
	Key         = 7  // by key: the job that owns it
	Chain       = 8  // by key and sequence: the jobs that wait for it
	Bucket      = 9  // by second: the number of jobs that become due
	Dead        = 10 // by time of death: a job that waits for its dead letter
	Unique      = 11 // by unique name or ID: the job that has it
	Review      = 12 // the next job to check after a change of settings
	Schedule    = 13 // by sequence: the firings of a schedule
	Rebuild     = 14 // the progress of a rebuild of the index
	RebuildKept = 15 // by sequence: a job whose state outlasts a rebuild
	Handover    = 16 // the progress of the search for released jobs
	GateState   = 17 // the counters and timers of the limits
	Line        = 18 // by lane and value: the jobs that have one value under a limit
	LineEntry   = 19 // by line and time: one of those jobs
	Gate        = 20 // by value: it has lines that wait for room
	Waiter      = 21 // by value, priority and ticket: one of those lines
	GateTimer   = 22 // by time: when a gate wakes a line
	Pace        = 24 // by tenant: its next delivery under the tenants' rate; a purge keeps these
	Hold        = 25 // by tenant, or bare for the whole consumer; a purge and a rebuild keep these
	ValuePace   = 26 // Pace for the values of limits
	ValueHold   = 27 // Hold for the values of limits

	// Package history: the notes of the jobs that are still in the queue.
	Errors       = 32 // by job
	Progress     = 33 // by job
	HighestNoted = 34 // a sequence above which no job has notes, which saves most lookups

	// Package batches.
	BatchState    = 48 // the counters
	Batch         = 49 // by name
	BatchLink     = 50 // by batch ID, role and job
	BatchWait     = 51 // by job
	BatchTask     = 52 // by queue position
	BatchIdle     = 53 // by time and name: a batch that may be forgotten
	BatchJoined   = 54 // by job: the batches that it has joined as a stand-in
	BatchStopping = 55 // by job and name: a member that has ended but still has a lease
	BatchTies     = 56 // by job
	BatchResult   = 57 // by batch ID and position
	BatchResume   = 58 // by name: the next dead letter to visit
	BatchEarlier  = 59 // by job and batch ID: the job's children before a restart
	BatchCascade  = 60 // by root: the tasks and leases that its cascade waits for
	BatchBlocks   = 61 // by job and root: a lease that a cascade waits for
	BatchKeeping  = 62 // by dead job: the tasks of the cascades that keep their jobs for it
	BatchCameBack = 63 // by dead letter: it was redriven because a relative needed it

	// Settings and small records of the queue. A purge keeps the settings, the options and the last two.
	Debounce          = 64 // by job: when its series of replacements began
	DeclaredSchedules = 65 // the sequences of the schedules that workers have declared
	TenantState       = 66 // the default limit on stored jobs, and the number of settings rows
	TenantSettings    = 67 // by tenant
	TenantCount       = 68 // by tenant: its stored jobs
	TaskOptions       = 69 // by part
	FirstDefaultID    = 70 // the lowest sequence that has a default ID
	ReusedID          = 71 // by dead or kept job and its ID: a later job has taken that ID

	// Package late. A purge deletes them as one range.
	LateFirings = 80 // by schedule
	LateByJob   = 81 // by the job that the firings wait for, and schedule
	LateByTime  = 82 // by the time of the oldest firing, and schedule

	// Package steps. A purge deletes the kinds before StepState as one range.
	StepHead       = 96  // by job
	StepCheckpoint = 97  // by job and part
	StepSignals    = 98  // by job and part
	StepLatest     = 99  // by an earlier sequence of a redriven job: its current one
	StepState      = 100 // the counters

	// Package jobqueue: the outcomes of coalesced enqueues.
	EnqueuePeriods = 112 // the periods that have rows
	Enqueue        = 113 // by period and digest

	// Package stats.
	StatsSlot    = 144 // by slot of five minutes
	StatsSummary = 145

	// Packages journal and mailbox. A purge deletes JournalState to Mailbox as one range.
	JournalState     = 160 // the counters, and the size of all journals and mailboxes
	JournalHead      = 161 // by job; the only row that is looked up for a job without any state
	JournalLine      = 162 // by journal, index and part
	JournalWaits     = 163 // by job and part
	JournalArguments = 164 // by job and part
	JournalPutOff    = 165 // by job and part: why a worker could not read it
	Mailbox          = 167 // by mailbox; the next byte tells its rows apart

	// Package jobqueue: the IDs of the messages of digests. A purge keeps them.
	MessageIDPeriods = 168 // the periods that have rows
	MessageID        = 169 // by period, tenant and hash

	// Package failure. A purge deletes all but FailureTasks as one range.
	FailureTasks      = 176 // the declarations
	FailureRecord     = 177 // by failure job
	FailureCheckpoint = 178 // by failure job: the failed job's checkpoint
	FailureFailed     = 179 // by failed job: the sequence of its failure job
	FailureStopping   = 180 // by failed job: it has left the queue, but its worker still holds a lease
	FailureHolder     = 181 // by key and failure job: that job holds the key
	FailureHeldKey    = 182 // by failure job: the key that it holds

	// Package kept. A purge deletes them as one range.
	KeptRoot   = 184 // by root: its dead letter
	KeptMember = 185 // by root and job
	KeptJob    = 186 // by job
	KeptName   = 187 // by ID or unique name: the kept job that had it

	// Package removal. A purge deletes all but RemovalState as one range.
	RemovalState = 188 // the counters, and the running undo
	Removal      = 189 // by number
	RemovalToken = 190 // by token: the number

	// Package output. A purge deletes them as one range.
	OutputState = 192 // the counters
	OutputHead  = 193 // by job
	OutputChunk = 194 // by origin, number and part
	OutputKeys  = 195 // by origin and part: the lines that are emitted only once
	OutputEnded = 196 // in the order of the jobs' ends

	// Package restored.
	RestoredState   = 200
	RestoredOutcome = 201 // only release 0.9.0 wrote it
	RestoredTenant  = 202 // by tenant

	// Package labelindex. A history stream has these rows too.
	Label = 208 // by tag and message

	// Package tasklimits. A purge keeps them.
	Limit      = 212 // by name
	LimitValue = 213 // by value: its own settings

	// Package saved. Every node reads this row for the quotas.
	SavedSize = 224 // begins with the size of the stream's saved state

	// Package writeback: the redo log of a consumer's index.
	RedoHead   = 240 // the number of the oldest record
	RedoRecord = 241 // by number
)

// Saved holds the bulk of a job that has left the queue: in a queue the message of a kept job, and in a dead-letter stream
// the checkpoint and the signals of a letter. It has the number of Scheduler, but is stored only under consumer 0, which has
// no scheduler.
const Saved = 1

// The rows of a history stream, which has none of the kinds above but Label. A purge deletes them as one range.
const (
	HistoryBySeq    = 1 // the sequence of a job's record, unless that is packed
	HistoryByID     = 2 // the sequence of the last recorded job with an ID; it may outlast the record
	HistoryEvicted  = 3 // how many records were removed early, when last, and why
	HistoryLatest   = 4 // the sequence of a redriven job's last recorded successor
	HistoryRun      = 5 // by first record: the jobs of consecutive packed records
	HistoryBucket   = 6 // by queue, bucket and segment: where those jobs are recorded
	HistorySegments = 7 // the oldest and the open segment
	HistoryTenant   = 8 // by tenant: it has had a record with an ID
	HistoryRetained = 9 // the ages of the IDs that have outlasted their records, and the progress of their removal
)
