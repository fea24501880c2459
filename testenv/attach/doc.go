// Package attach tests Holdfast attached to other NATS servers, which are configured as
// docs/operations/existing-nats.md says.
//
// The default tests run servers and nodes in this process. With SOAK=1 every case has three of each, and further tests
// kill and freeze real processes under load and slow the network down.
package attach
