// Package pullwatch remembers the workers that are connected to this node, so that they can be woken after a leader change.
//
// A pull request is lost when its leader crashes, and the worker would wait until the request expires. A Watcher sees every
// pull of this node's clients, whichever node leads. It reports their inboxes to a new leader (Workers), and wakes them
// itself when a leader becomes reachable after an outage. It also replies "no responders" while no leader subscribes.
//
// A Watcher is safe for concurrent use.
package pullwatch
