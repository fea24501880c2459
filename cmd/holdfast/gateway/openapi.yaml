openapi: 3.0.3
info:
  title: Holdfast
  version: "1"
  description: >-
    Enqueue, await, signal and follow jobs. A request runs as the NATS user in its Authorization header.
    Each operation on a queue but listAsks also works as a signed link, which adds the parameters issued, expires and signature.
    Only a link takes ignore_parameters, and for POST also reply, reply_type, echo_field and redirect. These four replace
    the JSON with their own text and status 200, or with status 303. Each operation for GET also takes HEAD.
    Later releases may add fields, events and reasons.
security: [{}, {user: []}, {token: []}]

paths:
  /v1/queues/{queue}/tasks/{task}:
    post:
      operationId: enqueue
      tags: [jobs]
      summary: Enqueue a job, and optionally wait for its end.
      # A listed parameter of that name would collide with a variable in generated Python clients.
      description: A webhook's link may also have the parameter headers, which lists request headers to store with the job.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/task"
        - $ref: "#/components/parameters/tenant"
        - $ref: "#/components/parameters/wait"
        - $ref: "#/components/parameters/idempotencyKey"
        - $ref: "#/components/parameters/idHeader"
        - $ref: "#/components/parameters/idField"
        - $ref: "#/components/parameters/idPrefix"
        - $ref: "#/components/parameters/inboxPrefix"
        - {name: body_field, in: query, schema: {type: string}, description: "Stores the body as a string in this field of an object."}
        - {name: Holdfast-Delay, in: header, schema: {type: string}, description: "A duration such as 10m, or forever."}
        - {name: Holdfast-Deliver-At, in: header, schema: {type: string}, description: "The earliest start, as an RFC 3339 time."}
        - {name: Holdfast-Priority, in: header, schema: {type: integer, minimum: 0, maximum: 9}, description: "Higher priorities run first."}
        - {name: Holdfast-Key, in: header, schema: {type: string}, description: "Jobs that share a key run one at a time, in order."}
        - {name: Holdfast-Labels, in: header, schema: {type: string}, description: 'Up to four labels, as a JSON object of strings such as {"order":"17"}.'}
        - {name: Holdfast-Tenant, in: header, schema: {type: string}, description: "The same as the parameter tenant."}
        - {name: Holdfast-Tenant-Token, in: header, schema: {type: integer, minimum: 2, maximum: 16}, description: "The queue's tenant token, for a user who may not read it."}
        - {name: Holdfast-Id, in: header, schema: {type: string}, description: "The same as Idempotency-Key."}
        - {name: Holdfast-Reuse-Id, in: header, schema: {type: string, enum: ["true"]}, description: "Takes the ID of a dead or cancelled job."}
        - {name: Holdfast-Unique, in: header, schema: {type: string}, description: "The job is a duplicate while one with this name is stored."}
        - {name: Holdfast-Message, in: header, schema: {type: string}, description: "A topic, a space and JSON, for the workflow that has the unique name. The ID then names this message."}
        - {name: Holdfast-Replace, in: header, schema: {type: string, enum: ["true"]}, description: "Replaces the job that has the unique name."}
        - {name: Holdfast-Max-Delay, in: header, schema: {type: string}, description: "The longest total delay of a chain of replacements."}
        - {name: Holdfast-Max-Attempts, in: header, schema: {type: integer, minimum: 1, maximum: 10000}, description: "The number of attempts."}
        - {name: Holdfast-Backoff, in: header, schema: {type: string}, description: "The first and optionally the longest retry wait, as in 1s,1h."}
        - {name: Holdfast-Timeout, in: header, schema: {type: string}, description: "The longest duration of an attempt."}
        - {name: Holdfast-TTL, in: header, schema: {type: string}, description: "The duration after which the job expires."}
        - {name: Holdfast-Batch, in: header, schema: {type: string}, description: "The batches to join, separated by commas."}
        - {name: Holdfast-Position, in: header, schema: {type: integer, minimum: 0, maximum: 999999}, description: "The job's place in its first batch."}
        - {name: Holdfast-After, in: header, schema: {type: string}, description: "The batches to wait for."}
        - {name: Holdfast-Empty, in: header, schema: {type: string}, description: "The awaited batches that have no members."}
        - {name: Holdfast-On-Failure, in: header, schema: {type: string, enum: [die, run]}, description: "What happens if an awaited job fails."}
        - {name: traceparent, in: header, schema: {type: string}}
        - {name: tracestate, in: header, schema: {type: string}}
        - {name: time_field, in: query, schema: {type: string}, description: "With body_field, the field for the time of arrival, in Unix seconds."}
        - {name: key_field, in: query, schema: {type: string}, description: "The body's field that has the job's key. The parameter key applies if that is missing."}
        - {name: fixed_headers, in: query, schema: {type: string}, description: "A JSON object of headers to store with the job."}
        - {name: failure_task, in: query, schema: {type: string}, description: "If true, the job gets a failure job even before a worker has declared its task."}
        - $ref: "#/components/parameters/decode"
        - {name: delay, in: query, schema: {type: string}, description: "The same as Holdfast-Delay."}
        - {name: deliver_at, in: query, schema: {type: string}, description: "The same as Holdfast-Deliver-At."}
        - {name: priority, in: query, schema: {type: string}, description: "The same as Holdfast-Priority."}
        - {name: key, in: query, schema: {type: string}, description: "The same as Holdfast-Key."}
        - {name: labels, in: query, schema: {type: string}, description: "The same as Holdfast-Labels."}
        - {name: reuse_id, in: query, schema: {type: string}, description: "Like Holdfast-Reuse-Id. Once the new job is done, a redrive also skips the dead one."}
        - {name: unique, in: query, schema: {type: string}, description: "The same as Holdfast-Unique."}
        - {name: replace, in: query, schema: {type: string}, description: "The same as Holdfast-Replace."}
        - {name: max_delay, in: query, schema: {type: string}, description: "The same as Holdfast-Max-Delay."}
        - {name: max_attempts, in: query, schema: {type: string}, description: "The same as Holdfast-Max-Attempts."}
        - {name: backoff, in: query, schema: {type: string}, description: "The same as Holdfast-Backoff."}
        - {name: timeout, in: query, schema: {type: string}, description: "The same as Holdfast-Timeout."}
        - {name: ttl, in: query, schema: {type: string}, description: "The same as Holdfast-TTL."}
        - {name: batch, in: query, schema: {type: string}, description: "The same as Holdfast-Batch."}
        - {name: after, in: query, schema: {type: string}, description: "The same as Holdfast-After."}
        - {name: on_failure, in: query, schema: {type: string}, description: "The same as Holdfast-On-Failure."}
      requestBody:
        description: The task's arguments. A body of another media type is also stored as it is.
        content: {application/json: {schema: {}}}
      responses:
        "200":
          description: The job has ended within the wait, as done, dead or cancelled.
          content: &job {application/json: {schema: {$ref: "#/components/schemas/Job"}}}
        "202":
          description: The job is stored.
          headers:
            Location: {schema: {type: string}, description: The job's path. A link does not get it.}
          content: *job
        "409": {$ref: "#/components/responses/Problem"}
        <<: &problems
          "400": {$ref: "#/components/responses/Problem"}
          "401": {$ref: "#/components/responses/Problem"}
          "403": {$ref: "#/components/responses/Problem"}
          "404": {$ref: "#/components/responses/Problem"}
          "408": {$ref: "#/components/responses/Problem"}
          "410": {$ref: "#/components/responses/Problem"}
          "413": {$ref: "#/components/responses/Problem"}
          "429": {$ref: "#/components/responses/Problem"}
          "503": {$ref: "#/components/responses/Problem"}
          "504": {$ref: "#/components/responses/Problem"}
          "431": {description: The path and headers are too large.}

  /v1/queues/{queue}/jobs/{seq}:
    parameters: &bySeq
      - $ref: "#/components/parameters/queue"
      - $ref: "#/components/parameters/seq"
      - $ref: "#/components/parameters/inboxPrefix"
    get: &getJob
      operationId: getJob
      tags: [jobs]
      summary: Read a job, and optionally wait for its end.
      parameters:
        - $ref: "#/components/parameters/wait"
      responses:
        "200": {description: The job., content: *job}
        <<: *problems
    delete: &cancelJob
      operationId: cancelJob
      tags: [jobs]
      summary: Cancel a job and its descendants.
      responses:
        "200": {description: The job., content: *job}
        <<: *problems

  /v1/queues/{queue}/jobs/{seq}/signals/{name}:
    parameters: *bySeq
    post: &sendSignal
      operationId: sendSignal
      tags: [jobs]
      summary: Store a signal. The first value of a name wins.
      parameters:
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/value"
        - $ref: "#/components/parameters/decode"
      requestBody: {description: The value., content: {application/json: {schema: {}}}}
      responses:
        "200": {description: The job., content: *job}
        <<: *problems

  /v1/queues/{queue}/jobs/{seq}/messages/{topic}:
    parameters: *bySeq
    post: &sendMessage
      operationId: sendMessage
      tags: [jobs]
      summary: Add a message to a workflow's mailbox.
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/value"
        - $ref: "#/components/parameters/idempotencyKey"
        - $ref: "#/components/parameters/idHeader"
        - $ref: "#/components/parameters/idField"
        - $ref: "#/components/parameters/idPrefix"
        - $ref: "#/components/parameters/decode"
      requestBody: {description: The value., content: {application/json: {schema: {}}}}
      responses:
        "200": {description: The job., content: *job}
        <<: *problems

  /v1/queues/{queue}/jobs/{seq}/events:
    parameters: *bySeq
    get: &followJob
      operationId: followJob
      tags: [jobs]
      summary: Follow a job's output until its end.
      parameters:
        - $ref: "#/components/parameters/topics"
        - $ref: "#/components/parameters/after"
        - $ref: "#/components/parameters/lastEventId"
      responses:
        "200":
          description: >-
            Server-sent events with JSON data. Lines have no event name; the others are void, gap, reset, end and problem.
          # Tools disagree on whether a schema here describes the whole stream or one event.
          content: {text/event-stream: {schema: {}}}
        "204": {description: The caller has had the event end already.}
        <<: *problems

  /v1/queues/{queue}/ids/{id}:
    parameters: &byId
      - $ref: "#/components/parameters/queue"
      - $ref: "#/components/parameters/id"
      - $ref: "#/components/parameters/tenant"
      - $ref: "#/components/parameters/inboxPrefix"
    get: {<<: *getJob, operationId: getJobById}
    delete: {<<: *cancelJob, operationId: cancelJobById}

  /v1/queues/{queue}/ids/{id}/signals/{name}:
    parameters: *byId
    post: {<<: *sendSignal, operationId: sendSignalById}

  /v1/queues/{queue}/ids/{id}/messages/{topic}:
    parameters: *byId
    post: {<<: *sendMessage, operationId: sendMessageById}

  /v1/queues/{queue}/ids/{id}/events:
    parameters: *byId
    get: {<<: *followJob, operationId: followJobById}

  /v1/queues/{queue}/asks:
    get:
      operationId: listAsks
      tags: [asks]
      summary: List the open asks of a queue's workflows. It takes no link.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/tenant"
        - $ref: "#/components/parameters/inboxPrefix"
        - {name: from, in: query, schema: {type: integer, format: int64, minimum: 0}, description: "The next of the previous page."}
      responses:
        "200":
          description: A page of asks. It may be empty although more follow.
          content: {application/json: {schema: {$ref: "#/components/schemas/AskPage"}}}
        <<: *problems

  /v1/queues/{queue}/asks/{ask}:
    post:
      operationId: answerAsk
      tags: [asks]
      summary: Answer an ask. A second answer is a duplicate, and one to a closed ask gets 410 with the reason closed.
      parameters:
        - $ref: "#/components/parameters/queue"
        - {name: ask, in: path, required: true, schema: {type: string, pattern: "^[1-9][0-9]{0,18}-[A-Za-z0-9]{16,64}$"}, example: 1-K7Q2MZX4JD5RW3TB6NAHYC2VLE}
        - $ref: "#/components/parameters/tenant"
        - $ref: "#/components/parameters/value"
        - $ref: "#/components/parameters/decode"
        - $ref: "#/components/parameters/inboxPrefix"
      requestBody: {description: The answer., content: {application/json: {schema: {}}}}
      responses:
        "200": {description: The job., content: *job}
        <<: *problems

  /healthz:
    get:
      operationId: checkHealth
      tags: [gateway]
      security: []
      responses:
        "200": {description: The gateway is running., content: {application/json: {schema: {type: object}}}}
  /readyz:
    get:
      operationId: checkReadiness
      tags: [gateway]
      security: []
      responses:
        "200": {description: NATS is reachable., content: {application/json: {schema: {type: object}}}}
        "503": {$ref: "#/components/responses/Problem"}
  /v1/openapi.json:
    get:
      operationId: getOpenapi
      tags: [gateway]
      security: []
      responses:
        "200": {description: This document., content: {application/json: {schema: {type: object}}}}

components:
  securitySchemes:
    user: {type: http, scheme: basic, description: A NATS user and its password.}
    token: {type: http, scheme: bearer, description: A NATS token or bearer JWT.}

  parameters:
    queue: {name: queue, in: path, required: true, schema: &name {type: string, minLength: 1, maxLength: 255}, example: EMAILS}
    task: {name: task, in: path, required: true, schema: *name, example: send}
    seq: {name: seq, in: path, required: true, schema: {type: integer, format: int64, minimum: 1}, example: 1}
    id: {name: id, in: path, required: true, schema: *name, example: order-17}
    name: {name: name, in: path, required: true, schema: *name, example: approval}
    topic: {name: topic, in: path, required: true, schema: *name, example: chat}
    tenant: {name: tenant, in: query, schema: {type: string}, description: "The job's tenant."}
    wait: {name: wait, in: query, schema: {type: string}, description: "How long to wait for the job's end, such as 30s, and at most 5m."}
    value: {name: value, in: query, schema: {type: string}, description: "JSON that is used in place of the body."}
    decode: {name: decode, in: query, schema: {type: string}, description: "If true, decompresses gzip and removes a byte order mark."}
    topics: {name: topics, in: query, schema: {type: string}, description: "Topics, separated by commas. By default a login gets all, and a link none."}
    after: {name: after, in: query, schema: {type: string}, description: "The ID of the last event that the caller has."}
    lastEventId: {name: Last-Event-ID, in: header, schema: {type: string}, description: "Overrides the parameter after."}
    idempotencyKey: {name: Idempotency-Key, in: header, schema: {type: string}, description: "The ID of the job or message. A repeat stores nothing."}
    idHeader: {name: id_header, in: query, schema: {type: string}, description: "The request header that has the ID."}
    idField: {name: id_field, in: query, schema: {type: string}, description: "The body's field that has the ID, such as event_id."}
    idPrefix: {name: id_prefix, in: query, schema: {type: string}, description: "A text to put before the ID."}
    inboxPrefix: {name: Holdfast-Inbox-Prefix, in: header, schema: {type: string}, description: "The NATS user's inbox prefix, which begins with _INBOX."}

  responses:
    Problem:
      description: The request has changed no job, except that the outcome is unknown after 504.
      content:
        application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}

  schemas:
    Job:
      type: object
      description: "Empty fields are left out. A link gets no error, name, count or time."
      required: [seq]
      properties:
        seq: {type: integer, format: int64}
        duplicate: {type: boolean, description: "The job, signal, message or answer existed already."}
        state: {type: string, enum: [blocked, waiting, delayed, ready, running, schedule, done, dead, cancelled]}
        result: {description: "The result, if it is JSON."}
        result_base64: {type: string, format: byte, description: Any other result.}
        result_truncated: {type: boolean}
        result_error: {type: string, description: Why a job that is done has no result.}
        incomplete: {type: boolean, description: "In the event end: lines are missing, so use the result."}
        warning: {type: string, description: Why an enqueue could not wait.}
        error: {type: string, description: The last error of a job that is not done.}
        reason: {type: string, description: Why the job has died or was cancelled.}
        id: {type: string}
        tenant: {type: string}
        key: {type: string}
        labels: {type: object, additionalProperties: {type: string}}
        held_by: {type: string, description: Why the job is not running.}
        attempts: {type: integer}
        progress: {type: string}
        published: {type: string, format: date-time}
        due: {type: string, format: date-time}
        started: {type: string, format: date-time}
        ended: {type: string, format: date-time}
    AskPage:
      type: object
      required: [asks]
      properties:
        asks: {type: array, items: {$ref: "#/components/schemas/Ask"}}
        next: {type: integer, format: int64, description: The parameter from of the next page. The last page has none.}
    Ask:
      type: object
      required: [id, name, asked, seq, subject]
      properties:
        id: {type: string}
        name: {type: string}
        question: {description: Any JSON.}
        asked: {type: string, format: date-time}
        deadline: {type: string, format: date-time}
        accepts: {type: array, items: {type: string}, description: The kinds of JSON that the ask takes.}
        shape: {type: string, description: "The expected answer, for people."}
        rejected: {type: string, description: Why the worker has rejected the last answer.}
        seq: {type: integer, format: int64, description: The sequence of its job.}
        subject: {type: string}
        tenant: {type: string}
    Problem:
      type: object
      required: [title, status, detail, reason]
      properties:
        title: {type: string}
        status: {type: integer}
        detail: {type: string, description: "The cause and the remedy, for people."}
        reason: {type: string, description: "The cause, for programs."}
        err_code: {type: integer, description: The error code of the job protocol.}
