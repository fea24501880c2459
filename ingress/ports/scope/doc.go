// Package scope ties the background goroutines of the parts of an ingress server to the lifetime of that server.
package scope
