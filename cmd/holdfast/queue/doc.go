// Package queue implements "holdfast queue", a NATS client that manages job queues from their creation to their deletion,
// and "holdfast schedule".
// It uses only the JetStream API, so the server's permissions apply to it as to any other client. A command that removes
// messages asks first, unless it has --force.
package queue
