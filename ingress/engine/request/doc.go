// Package request represents a JetStream API request on its way to the leader that replies, and holds it while no such
// leader is certain to exist.
//
// Every node receives every request. A dead leader is still named as the leader for a second or two, so the other nodes
// keep a spare copy until they have heard from that leader SureAfter after the request arrived. The next leader replies to
// the copies that it holds. It executes only those that are safe to repeat (Repeatable), and rejects the others with 10008.
//
// A Holder is safe for concurrent use. It starts no goroutine: the server calls Retry, SweepGets and SweepOverflow every
// RetryEvery. A Call belongs to one goroutine at a time.
package request
