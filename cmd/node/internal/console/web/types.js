// The responses of the API. The Go types of the same names describe the fields.

/** @typedef {{ node: string, version: string, locked?: string }} Session */

/**
 * @typedef {{ id: string, reachable: boolean, stopping: boolean, voter: boolean, clients: string, version: string }} Member
 * @typedef {{ name: string, current: boolean, offline?: boolean, lag?: number }} Replica
 * @typedef {{ id: number, leader: string, healthy: number, needed: number, problems?: string[], replicas?: Replica[] }} Group
 * @typedef {{ majority: boolean, may_fail: number, nodes: Member[], groups: Group[], problems?: string[],
 *   notes?: string[] }} Cluster
 */

/**
 * @typedef {{ account: string, stream: string }} Target
 * @typedef {{ offset: number, limit: number, total: number }} Paging
 * @typedef {{ messages: number, bytes: number, age: number, waiting: number, delayed: number, running: number, dead: number,
 *   published: number, delivered: number }} Counts
 * @typedef {{ time: number, scope: number, messages: number, age: number, dead: number, published: number,
 *   delivered: number }} Point a sample
 * @typedef {Target & Counts & { kind: string, consumers: number, paused: number, warnings?: string[],
 *   history?: Point[] }} Row
 * @typedef {Paging & { now: string, queues: Row[], sum: Counts, history?: Point[], missing: number,
 *   problem?: string }} QueueList
 * @typedef {{ stream: string, messages: number, last_seq: string, may_delete: boolean, may_purge: boolean }} Store
 * @typedef {Counts & { name: string, filters?: string[], counting: boolean, redelivered: number, pulls: number,
 *   paused_for: number, dead_waiting_for?: string }} Consumer
 * @typedef {Row & Paging & { now: string, subjects: string[] | null, leader: string, store: Store, letters?: Store,
 *   page: Consumer[] }} QueueDetail
 */

/**
 * @typedef {{ reason: string, detail: string, job: string, consumer: string, deliveries: string }} Death
 * @typedef {{ seq: string, subject: string, time: string, headers: [string, string][], more_headers: number, text: string,
 *   binary: boolean, shown: number, size: number, schedule: boolean, dead?: Death }} Preview
 * @typedef {{ messages: Preview[], next?: string }} MessagePage
 * @typedef {Target & { seq?: string, filter?: string, consumer?: string, seconds?: number }} Action
 * @typedef {{ purged: number, redriven: number, skipped: number }} Outcome
 */

/** @typedef {{ session: Session, cluster: Cluster, queues: QueueList, queue: QueueDetail, messages: MessagePage }} Responses */

/**
 * What a view is opened with. The signal ends when the user leaves it.
 * @typedef {{ session: Session, params: URLSearchParams, signal: AbortSignal }} Visit
 */

export {};
