// Package operate implements the commands that call the admin listener of a running node: "holdfast leave", and those
// below "holdfast cluster" except recover and local. Other commands use Flags as their client of that listener.
//
// A request that only a leader can serve follows one redirect, and keeps using TLS if the first request did.
package operate
