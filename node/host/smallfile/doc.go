// Package smallfile reads certificates, keys and credentials. It rejects a file that is far too large to be one, so that a
// wrong path does not exhaust the memory.
package smallfile
