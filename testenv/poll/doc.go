// Package poll lets a test wait for a condition. It imports only the standard library, so that any test can use it.
package poll
