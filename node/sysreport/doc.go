// Package sysreport supplies the NATS system account's reports about JetStream: JSZ, HEALTHZ, RAFTZ, and the
// jetstream key of VARZ and STATSZ. The hub receives the requests and sends the replies.
//
// Tools ask all servers and compare the replies, so a node describes itself, as a JetStream server does. It reports the
// groups that it leads from their engines, and the others from its own replicas. It asks no other node, and therefore
// replies without a quorum too. The admin listener's /jsz has the same format, but shows the leaders' view on every node.
package sysreport
