// Package restored has the rows with which a restored queue catches up with what has happened since its backup. It does no
// I/O. Package move writes them, and package jobqueue works them off before the queue serves a request. They are
// described in docs/contributing/formats.md.
package restored
