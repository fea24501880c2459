// Package natsclient holds what the commands that are NATS clients share: the flags of one connection, connecting with
// errors that name those flags, decoding replies of the JetStream API, and text that is safe to print.
package natsclient
