// Package unload decides which streams an engine drops from memory when more than a limit are loaded.
//
// A stream is unloaded only after a second without use, and only if it agrees (Stream.Quiesce), so the limit is a target
// and not a bound. A Policy belongs to the engine's goroutine.
package unload
