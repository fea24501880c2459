// Package republish sends the copies of committed messages that a stream's republish setting asks for.
//
// Each copy is sent at most once, in the order of its stream. Add never blocks: if subscribers are slow, copies wait in a
// bounded queue, and beyond that they are dropped and counted. A Queue is safe for concurrent use.
package republish
