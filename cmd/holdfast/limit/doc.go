// Package limit implements "holdfast limit", a NATS client that lists and changes the limits of a job queue's tasks. It uses
// only the JOB requests, so the server's permissions apply to it as to any other client.
package limit
