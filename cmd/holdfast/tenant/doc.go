// Package tenant implements "holdfast tenant", a NATS client that lists the tenants of a job queue, changes their settings
// and erases them. It uses only the JOB requests, so the server's permissions apply to it as to any other client.
package tenant
