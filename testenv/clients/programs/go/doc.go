// Command go lets the suite in testenv/clients/suite drive the Go library, with JSON lines on standard input and output.
// The suite's README.md describes the commands. It uses only the library's public API, and holds no test logic.
package main
