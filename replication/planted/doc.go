// Package planted holds the switches of the bugs that `make planted` injects to prove that the tests can fail.
//
// In a normal build every switch is the constant false, so the compiler removes the buggy code. With the build tag
// "planted", the environment variable PLANTED_BUG names the one switch that is on.
package planted
