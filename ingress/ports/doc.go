// Package ports declares what ingress needs from the rest of a node: the configuration, the cluster, the other nodes,
// and the hub with its connections. Package node/frontend implements these interfaces. Terms and stores are declared in
// package plan.
package ports
