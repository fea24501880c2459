// Package shell gives every command access to its process: standard streams, signals and exit codes. It also has helpers for
// paths and text output. It imports no other package of Holdfast.
//
// A command is a struct of flags with a method Run(*Env) error. It writes only to the streams of its Env and never exits
// the process, so tests can call it directly. An error means exit code 1 unless it wraps an ExitError.
package shell
