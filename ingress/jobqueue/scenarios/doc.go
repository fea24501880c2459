// Package scenarios tests a job queue as its producers, workers and operators see it. The tests run in virtual time, on
// the nodes of package ingresstest, and each file covers one feature. For example, scheduling_test.go covers delays,
// priorities, retries and rates. A short exchange of messages can be a transcript in testdata instead.
//
// This command runs the tests of retries:
//
//	make test PKG=./ingress/jobqueue/... ARGS="-run Retr"
package scenarios
