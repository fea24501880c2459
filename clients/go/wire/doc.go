// Package wire has the parts of Holdfast's protocol that the server and its Go clients share. It needs only the standard
// library. It is not part of the library's promised API, and may change in any release.
package wire
