// Package suite runs the same scenarios with every client library against the built binary. Run it with `make libraries`.
//
// The scenarios are written once, in Go. A language supplies a small program, which README.md describes, and a row in
// the table in program_test.go.
//
//	LANGUAGES  the rows to use, separated by commas; by default all
//	HOLDFAST   the binary; by default bin/holdfast
//	PYTHON     an interpreter that has the Python library's requirements
//	SOAK       1 uses the default lease, the full waits and numbers of jobs and attempts, and all languages throughout
//
// It also runs the corpus of users' programs, which ../corpus/README.md describes with its own variables.
package suite
