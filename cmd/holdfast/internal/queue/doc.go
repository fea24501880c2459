// Package queue implements "holdfast queue", a NATS client that creates and inspects job queues and redrives their dead
// letters. It uses only the JetStream API, so the server's permissions apply to it as to any other client.
//
// Results go to standard output, as text or as one JSON document, and progress goes to standard error. Payloads, names
// and errors come from other users, so characters that a terminal would act on are escaped in both forms.
package queue
