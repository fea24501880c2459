// Package freeport reserves loopback ports for tests. Unlike package testenv, which exports it, it does not import the
// server, so the tests that only drive processes are not compiled and analyzed again after each change of the server.
package freeport
