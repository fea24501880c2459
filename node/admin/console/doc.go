// Package console is the web console: a static page, and the JSON API that it calls.
//
// The page (web) is plain ES modules, embedded as they are. It holds no data, so ServePage needs no authorization. The
// caller must authorize requests to NewAPI, and check their Host header if it has no token.
//
// The API serves only the page of the same build and may change between releases. Under APIPrefix:
//
//	GET  session, cluster    this node; all nodes and groups
//	GET  queues              a page of the streams, with totals: search, sort, offset, history
//	GET  queue               one stream and a page of its consumers: account, stream, offset, history
//	GET  series              the last 24 hours of a job queue: account, stream, task; or their sum for all: search
//	GET  tasks               the outcomes and times of a queue's tasks: account, stream, since
//	GET  workers             its workers, with their running jobs: account, stream
//	GET  tenants             its busiest tenants, with their load and limits: account, stream, tenant
//	GET  limits              the limits of its tasks, and the busiest values of one: account, stream, limit
//	GET  messages            a page of previews: account, stream, from, filter
//	GET  job                 one job with its info, or null: account, stream, seq, from, follow
//	GET  output              a page of its values and log lines: account, stream, seq, after
//	GET  children            some members of a batch, the urgent ones first: account, stream, batch, tenant, limit
//	GET  relatives           a job's ancestors and failure job: account, stream, parent, failure, failure_of
//	GET  cancel-effects      the unfinished children and failure tasks of jobs: account, stream, seqs
//	GET  find                the jobs with an ID in all queues, in parts: id, from
//	GET  jobs                a page of a queue's jobs: account, stream, from, state, job, key, tenant, filter, batch,
//	                         after, text, skip_schedules; the state may be "retrying" or "failing"
//	GET  matches             the sequences of all those jobs, by state and place of the text, in parts: the same, and to
//	GET  records             a page of its history, newest first: the same, and within
//	GET  letters             a page of its dead letters, newest first: the same, and letter, group, error
//	GET  reasons             the same dead letters, grouped by jobclient.ErrorGroups
//	GET  workflow            a batch and the batches and jobs connected to it: account, stream, batch, tenant
//	GET  payload             one whole payload, as a download: account, stream, seq
//	GET  removals            a queue's newest purges and bulk cancels: account, stream, number
//	POST matches             run, cancel or purge such jobs: action, seqs, state, text, in, children, removal
//	POST undo                start to undo a removal: number
//	POST schedule            run, pause, resume or delete a schedule: action, name, tenant
//	POST add, rerun          store a job: see newJob, or the seq of one that has ended
//	POST redrive, cancel, cancel-job, cancel-batch, run, finish, skip, send, forget, purge, reset, pause, resume, lift,
//	     pause-tenant, resume-tenant, pause-limit, resume-limit: see action
//
// Counts come from the groups' leaders. Messages and actions go through the JetStream API of the stream's account, so
// they work from any node and obey the stream's settings. They are rejected while Session.Locked is set. A request whose
// context is from WithReadOnly can read messages, but change nothing. WithHiddenPayloads also hides their contents.
//
// The charts of 24 hours show what job queues store. Those of 15 minutes cover every kind of stream, in finer steps: with
// the parameter history, a response includes the samples that RecordHistory has taken.
//
// Sequences are JSON strings, because JavaScript would round large ones to those of other messages.
//
// Text from users reaches the page only as text nodes. The Content-Security-Policy enforces that: it allows no inline
// script or style, and no HTML sink. `make console-test` checks the types of the page, and runs it in Chromium.
package console
