// Package offline implements the commands that work on the data directory of a stopped node: check, dump, salvage and
// "cluster recover". Each takes the directory's lock, so it fails while a node runs there. Only recover changes the data.
// The others continue past corrupt parts, report them, and exit with shell.ExitCorrupt.
package offline
