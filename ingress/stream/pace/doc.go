// Package pace is the back-pressure on the deliveries of a node.
//
// nats-server reads a leafnode link as fast as it can and queues what it reads for each receiver: for a client up to
// max_pending, where it disconnects the client, and for a route without bound. So the link's own buffer says nothing
// about the receivers. A Pacer lets one window of bytes out, then measures where they went. Each measurement opens the
// window again and names the subscriptions whose connection is behind. Deliveries to those wait; all others continue.
//
// A measurement starts when half of the window is used, or after a short pause while a Sender waits. An idle node
// measures nothing.
package pace
