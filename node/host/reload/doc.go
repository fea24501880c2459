// Package reload loads a node's credential files again when they change.
//
// It polls their contents. Unlike file system events and modification times, that works however a file is replaced: in
// place, by a rename, or by the swap of a linked directory with which Kubernetes updates a Secret.
package reload
