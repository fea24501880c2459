// The responses of the API. The Go types of the same names describe the fields.

/** @typedef {{ node: string, version: string, locked?: string, read_only?: boolean, hides_payloads?: boolean, user?: string }} Session */

/**
 * @typedef {{ id: string, reachable: boolean, stopping: boolean, voter: boolean, clients: string, version: string,
 *   zone?: string, leaving?: boolean, needed?: string, disk_used?: number, disk_free?: number }} Member
 * @typedef {{ name: string, current: boolean, offline?: boolean, lag?: number }} Replica
 * @typedef {{ from?: string, to: string, repair: boolean, since: string, phase: string, sent?: number,
 *   total?: number, behind?: number }} CopyProgress
 * @typedef {{ state?: string, members: { node: string, voter: boolean }[], bytes: number, rate: number, streams: number,
 *   missing: number, moves?: CopyProgress[], waiting?: string }} GroupPlacement
 * @typedef {{ id: number, leader: string, healthy: number, needed: number, problems?: string[], replicas?: Replica[],
 *   placement?: GroupPlacement }} Group
 * @typedef {{ id: string, from: number, to: number, account: string, streams: string[], load: { bytes: number },
 *   began: number, phase: string, percent: number }} MoveStatus
 * @typedef {{ majority: boolean, may_fail: number, nodes: Member[], groups: Group[], problems?: string[],
 *   notes?: string[], copies?: number, stream_moves?: MoveStatus[] }} Cluster
 */

/**
 * @typedef {{ account: string, stream: string }} Target
 * @typedef {{ offset: number, limit: number, total: number }} Paging
 * @typedef {{ messages: number, jobs: number, bytes: number, age: number, ready_age: number, waiting: number, blocked: number,
 *   dependent: number, delayed: number, running: number, dead: number, published: number, delivered: number }} Counts
 * @typedef {{ time: number, scope: number, messages: number, jobs: number, age: number, ready_age: number, dead: number,
 *   published: number, delivered: number }} Point a sample
 * @typedef {Target & Counts & { kind: string, consumers: number, paused: number, no_worker: boolean, done: number,
 *   failed: number, rejected: number, held?: boolean, paused_tenants?: number, limited?: boolean, warnings?: string[], history?: Point[] }} Row
 * @typedef {Paging & { now: string, queues: Row[], sum: Counts, history?: Point[], missing: number,
 *   job_queues: number, job_sum: Counts, job_history?: Point[], problem?: string }} QueueList
 * @typedef {{ stream: string, messages: number, bytes: number, first_seq: string, last_seq: string,
 *   may_delete: boolean, may_purge: boolean }} Store
 * @typedef {Counts & { name: string, filters?: string[], counting: boolean, redelivered: number, pulls: number,
 *   no_worker: boolean, paused_for: number, dead_waiting_for?: string, holds?: Holds }} Consumer
 * @typedef {{ until?: string, tenant_count: number, tenants?: { tenant: string, until: string }[] }} Holds
 * @typedef {Row & Paging & { now: string, subjects: string[] | null, leader: string, store: Store, letters?: Store,
 *   records?: Store, tenant_token?: number, page: Consumer[], last_rejection?: Rejection,
 *   quota?: { setting: string, used: number, limit: number } }} QueueDetail
 */

/**
 * @typedef {{ time: string, subject: string, error: string }} Rejection
 * @typedef {{ count: number, p50: number, p95: number, p99: number }} Percentiles in nanoseconds
 * @typedef {{ task?: string, enqueued: number, done: number, failed: number, dead: number, cancelled: number,
 *   wait?: Percentiles, run?: Percentiles, earlier_run?: Percentiles, slower?: boolean }} TaskStats
 * @typedef {{ total: TaskStats, tasks: TaskStats[] | null, rejected: number, last_rejection?: Rejection }} Stats
 * @typedef {{ time: number, messages: number, enqueued: number, done: number, failed: number, dead: number,
 *   rejected: number, wait: number, run: number }} Slot
 * @typedef {{ slots: Slot[], step: number, omitted: number }} Series
 * @typedef {{ seq: string, task?: string, started: string, attempts: number }} Lease
 * @typedef {{ name: string, consumer: string, free: number, running: number, jobs: Lease[] }} Worker
 * @typedef {{ workers: Worker[], omitted: number }} WorkerList
 * @typedef {{ max_running?: number, rate?: string, burst?: number }} TenantLimits
 * @typedef {TenantLimits & { weight?: number, max_jobs?: number, paused?: boolean, services?: Record<string, TenantLimits> }} TenantSettings
 * @typedef {TenantSettings & { tenant: string, running: number, queued: number, blocked: number, jobs?: number }} Tenant
 * @typedef {{ tenants: Tenant[], defaults: TenantSettings, omitted: number, paused: number, partial?: boolean }} TenantList
 * @typedef {TenantLimits & { paused?: boolean }} Allowance
 * @typedef {Allowance & { name: string, tasks: string[], by?: string, running: number, waiting: number }} Limit
 * @typedef {Allowance & { value: string, running: number, waiting: number, held_until?: string }} LimitValue
 * @typedef {{ limits: Limit[], values?: LimitValue[], omitted: number, partial?: boolean, hidden?: boolean }} LimitList
 */

/**
 * @typedef {{ reason: string, detail: string, job: string, consumer: string, deliveries: string, id?: string, key?: string,
 *   tenant?: string, labels?: Record<string, string>, workflow?: boolean }} Death
 * @typedef {{ text: string, binary: boolean, shown: number, size: number }} Content
 * @typedef {"ready" | "running" | "delayed" | "blocked" | "waiting" | "schedule" | "done" | "dead" | "cancelled"} State
 * @typedef {{ time: string, reason: string, text?: string }} Failure
 * @typedef {{ seq: string, id?: string, msg_id?: string, tenant?: string, key?: string, labels?: Record<string, string>, priority: number, state: State,
 *   consumer?: string, held_by?: string, held_until?: string, holder?: string, published: string, due?: string, started?: string,
 *   limit?: { name: string, value: string, bound: "paused" | "hold" | "max_running" | "rate", setting?: string },
 *   tenant_limit?: string, lease_end?: string, ended?: string, worker?: string, attempts: number, max_attempts?: number, errors?: Failure[],
 *   reason?: string, dead_seq?: string, progress?: string, traceparent?: string, result?: Content, pattern?: string,
 *   time_zone?: string, target?: string, last_fired?: string, batches?: string[], after?: string[], steps?: string[],
 *   held_runs?: number, waiting_for?: string[], on_failure?: string, forever?: boolean, result_truncated?: boolean, backoff?: string,
 *   waiting_for_signal?: string, sleeping?: boolean, saved?: Saved[], checkpoint_truncated?: boolean,
 *   redriven_from?: string[], redrive_warnings?: string[], redriven_as?: string, payload_cut?: boolean, parent?: string, failure_seq?: string, failure_of?: string,
 *   awaited?: string, waits?: Wait[], asks?: Ask[], unread?: Record<string, number>, timeline?: Timeline, name?: string, paused?: boolean,
 *   version?: number, put_off?: string, error_fields?: string, unread_messages?: { topic: string, time: string, value: Content }[],
 *   skipped?: number, last_skipped?: string, skip_reason?: string, late?: string[], abridged?: boolean, workflow?: boolean,
 *   redriven_with?: string, kept_for?: string, unfinished_children?: number, failure_task?: string, failing?: boolean, scheduled_at?: string, quota?: string,
 *   has_output?: boolean, wait?: Omit<Wait, "text">, by_hand?: "finished" | "skipped", removal?: number }} Job
 * @typedef {{ name: string, text: string, signals?: string[], topics?: string[], batch?: string, until?: number,
 *   retry?: boolean, ask?: string }} Wait
 * @typedef {{ id: string, name: string, question?: Content, asked: string, deadline?: string, seq: string, tenant?: string,
 *   subject?: string, job_id?: string, takes?: string, rejected?: string }} Ask
 * @typedef {{ asks: Ask[], next?: string }} AskPage
 * @typedef {{ time: string, kind: string, name?: string, state?: string, status: string, tries?: number, took_ms?: number, signal?: string,
 *   topic?: string, ask?: string, batch?: string, value?: Content, error?: string, child?: string, names?: string[],
 *   spans: { state: string, from: number, to?: number }[] }} JournalEvent
 * @typedef {{ first: number, last: number, entries: number, limit: number, omitted?: number, events: JournalEvent[] }} Timeline
 * @typedef {{ kind: "step" | "signal" | "checkpoint", name?: string, status?: string, open?: boolean, value?: Content }} Saved
 * @typedef {{ batch: string, tenant?: string, pending: number, done: number, failed: number, waiters: number, closed: boolean,
 *   cancelled?: boolean, created: string, ended?: string }} Batch
 * @typedef {{ seq: string, dead_seq?: string, id?: string, subject: string, state: State, reason?: string, batches?: string[],
 *   after?: string[], by_hand?: Job["by_hand"] }} FlowJob
 * @typedef {{ batches: Batch[], jobs: FlowJob[], partial: boolean, more_dead: boolean }} Workflow
 * @typedef {Content & { seq: string, subject: string, time: string, headers: [string, string][], more_headers: number,
 *   schedule: boolean, dead?: Death, job?: Job, error?: string }} Preview
 * @typedef {{ batch?: Batch, jobs: Preview[], more: boolean }} ChildPage
 * @typedef {{ ancestors: Preview[], failure?: Preview, failure_of?: Preview }} Relatives
 * @typedef {Target & Preview} Match
 * @typedef {{ matches: Match[], queues: number, indexed: boolean, next?: string, missed: number, problem?: string }} Matches
 * @typedef {{ state: string, in?: string, seqs: string[] }} MatchGroup
 * @typedef {{ groups: MatchGroup[], next?: string, to: string }} MatchList
 * @typedef {{ messages: Preview[], next?: string, partial?: boolean, indexed?: boolean }} MessagePage
 * @typedef {{ id: string, reason: string, detail: string, seqs: string[] }} ReasonGroup
 * @typedef {{ seqs: string[], next?: string, groups: ReasonGroup[] }} ReasonList
 * @typedef {"redrive" | "cancel" | "cancel-job" | "cancel-batch" | "run" | "finish" | "purge" | "pause" | "resume" |
 *   "lift" | "skip" | "send" | "forget" | "matches" | "schedule" | "pause-tenant" | "resume-tenant" | "pause-limit" | "resume-limit" | "undo" | "reset"} Verb
 * @typedef {Target & { seq?: string, seqs?: string[], filter?: string, consumer?: string, seconds?: number, batch?: string,
 *   tenant?: string, result?: string, restart?: boolean, force?: boolean, retry_failed?: boolean, replay?: boolean, relatives?: boolean, forget?: string, job?: string, value?: string,
 *   signal?: string, topic?: string, message_id?: string, ask?: string, action?: string, state?: string, name?: string,
 *   children?: boolean, text?: string, in?: string[], replace?: boolean, waits?: Record<string, Job["wait"]>,
 *   removal?: RemovalOptions, after?: string, number?: string, limit?: string, limit_value?: string }} Action
 * @typedef {{ letter: string, job: string, ancestors?: string[] }} Choice
 * @typedef {{ purged: number, redriven: number, skipped: number, changed: number, first_seq?: string, last_seq?: string,
 *   why?: string, relatives?: number, resumed?: number, already?: number, unfinished_children?: number,
 *   warnings?: { text: string, letter?: string }[], unmatched?: string[], choices?: Choice[], undone?: Choice[],
 *   accepted?: boolean, rejected?: string, removal?: Removal, failure_jobs?: number, stopping?: string[] }} Outcome
 * @typedef {{ children: number, bound: number, failure_tasks: string[], parents: string[], permanent?: string }} CancelEffects
 * @typedef {{ state?: string, task?: string, filter?: string, tenant?: string, key?: string, labels?: Record<string, string> }} Selection
 * @typedef {{ token?: string, more?: boolean, total?: number, selection?: Selection, permanent?: boolean, everything?: boolean,
 *   skip_failure_tasks?: boolean }} RemovalOptions
 * @typedef {{ number: string, action: string, time: string, expires?: string, selection?: Selection, removed: number, schedules?: number,
 *   kept: number, resumed?: number, omitted?: { count: number, why: string }[], permanent?: string, undone?: boolean,
 *   hashed?: string[], undoing?: boolean, error?: string }} Removal
 * @typedef {{ removals: Removal[], older: number }} RemovalList
 * @typedef {{ position: number, type?: string, topic?: string, step?: string, text: string, is_string?: boolean, level?: string,
 *   time?: number, attempt?: number, from?: number, all?: boolean, reason?: string }} OutputLine
 * @typedef {{ lines: OutputLine[], next: number, more: boolean, gap: boolean, ended: boolean, incomplete: boolean }} OutputPage
 */

/**
 * @typedef {{ session: Session, cluster: Cluster, queues: QueueList, queue: QueueDetail, messages: MessagePage,
 *   job: Preview | null, jobs: MessagePage, records: MessagePage, letters: MessagePage, reasons: ReasonList,
 *   workflow: Workflow, series: Series, tasks: Stats, workers: WorkerList, matches: MatchList, children: ChildPage,
 *   relatives: Relatives, find: Matches, "cancel-effects": CancelEffects, output: OutputPage, tenants: TenantList, asks: AskPage,
 *   removals: RemovalList, limits: LimitList }} Responses
 */

/**
 * What a view is opened with. The signal ends when the user leaves it.
 * @typedef {{ session: Session, params: URLSearchParams, signal: AbortSignal }} Visit
 */

/**
 * A row of a job's timeline.
 * @typedef {{ time: string, tone: string, title: import("./dom.js").Child, body?: import("./dom.js").Child[] }} Step
 */

export {};
