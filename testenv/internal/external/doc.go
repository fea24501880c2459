// Package external sets up the NATS servers that Holdfast attaches to in tests.
//
// Their configuration is read from docs/operations/existing-nats.md, with only addresses and file names replaced, so the
// tests fail if the guide is wrong. A server runs in the test's process, or as a process of its own from Server.File.
package external
