// Package options keeps the attempts, backoff, timeout and priority that the workers of a queue have declared for their
// tasks. A job gets the priority that it lacks when it is stored, and the others when it starts. The package does no I/O.
package options
