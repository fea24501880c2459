// Package secrets masks credentials in the texts that a worker stores or logs: those in URLs, assignments, flags and
// headers, the values of credential variables, and SQLAlchemy's parameters. The other libraries have the same rules and test
// cases.
//
// The package is shared by the Go library and the holdfast command. Its API is not promised, and may change in any release.
package secrets
