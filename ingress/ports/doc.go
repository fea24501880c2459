// Package ports declares what ingress needs from the rest of a node: the configuration, the hub and its connections,
// leadership terms, and the applied state of the groups. Package ingress exports these types under the same names, and
// node implements them.
package ports
