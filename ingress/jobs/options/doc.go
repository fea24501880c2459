// Package options keeps the attempts, backoff, timeout and priority that the workers of a queue have declared for their
// tasks, and gives them to the jobs of producers that do not know the task's definition. It does no I/O.
package options
