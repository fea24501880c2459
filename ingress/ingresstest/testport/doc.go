// Package testport reserves loopback addresses for tests that stop a server and start it again at the same address.
package testport
