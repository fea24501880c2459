// Package clients tests stock clients, with their default options, against the built binary with its default settings,
// on one node and on three. Run it with `make clients`.
//
// It is a separate module. That keeps the nats command, prometheus-nats-exporter (tools in go.mod) and Watermill out of
// the product's dependencies. It does not import the server, which Go would compile a second time for another module.
//
//	cli.sh        commands of the nats CLI
//	natsjs.mjs    nats.js; package-lock.json pins its version
//	attached.mjs  nats.js through an external server
//	*_test.go     the runner of the scripts and of docs/examples, and Go clients
//
// The Go tests add only what the nats.go suites in testenv/conformance do not cover. With SOAK=1 the objects are large.
// The tests of the outbox and of the workflow guide need the programs of PostgreSQL, and one of them PgBouncer.
//
// jobbench.mjs and jobbench.py belong to the job benchmark in testenv/bench, and share the packages of this directory.
package clients
