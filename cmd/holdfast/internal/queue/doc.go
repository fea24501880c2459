// Package queue implements "holdfast queue", a NATS client that manages job queues from their creation to their deletion.
// It uses only the JetStream API, so the server's permissions apply to it as to any other client. A command that removes
// messages asks first, unless it has --force.
//
// Results go to standard output, as text or as one JSON document, and progress goes to standard error. Payloads, names
// and errors come from other users, so characters that a terminal would act on are escaped in both forms.
package queue
