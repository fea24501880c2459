// Package scenarios tests an ingress.Server as its clients see it: streams, consumers, the JetStream API and leader
// changes. The tests run in virtual time, on the nodes of package ingresstest, and each file covers one feature.
//
// The scenarios of job queues are in ingress/jobqueue/scenarios. This command runs those of this package:
//
//	make test PKG=./ingress/scenarios ARGS="-run Transfer"
package scenarios
