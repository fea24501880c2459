// Package metatest is an in-memory group 0 for tests.
package metatest
