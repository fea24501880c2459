// Package origins finds the client of a request, for the trail of destructive actions.
//
// NATS does not say who has sent a message. But every node receives every API request, and the client's node can see which
// connection subscribes to the reply subject. It remembers that connection, because a command exits right after the reply.
// The node that has replied then asks all nodes. A client chooses its reply subject, so the result is only its claim.
//
// The reply can be faster than the client's own node, and the client can leave before that node has seen the request. If no
// node has noted the request, all nodes therefore search their open and closed connections. The line then appears
// about 250 ms late. A node runs up to eight searches at once, and beyond that the client is unknown.
package origins
