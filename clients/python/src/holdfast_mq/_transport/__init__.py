"""The job protocol over NATS. This package knows no tasks or handlers.

A `_connection` keeps one `_session` open, and an `_endpoint` sends the requests of one queue over it. `_producer` stores
jobs, `_replies` answers each `_lease`, and `_waits` waits for jobs to end. `_wire` has the encodings.
"""
