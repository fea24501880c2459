// Package fairshare divides a limited resource among holders, such as the links and logins of the HTTP gateway.
//
// One holder may use the whole limit while nobody else needs it. At the limit, the holder that has the most gives way.
// For example, link A has all 10,000 streams, and link B asks for one. B gets its stream at once, and A's oldest
// stream is evicted. A's next request is rejected, because no holder has more than A.
//
// Waiters are served by the size of their holders, the smallest first.
//
// An evicted claim counts until its owner releases it. So the use can exceed the limit briefly, but never twice the limit.
package fairshare
