// Package natsclient holds the shared code of the commands that are NATS clients: the flags of a connection, connecting with
// errors that name those flags, requests to the JetStream API, output that is safe to print, and the log and the
// monitoring routes of a command that keeps running.
//
// Results go to standard output, as text or as one JSON document, and progress goes to standard error. Payloads, names
// and errors come from other users, so characters that a terminal would act on are escaped in both forms.
package natsclient
