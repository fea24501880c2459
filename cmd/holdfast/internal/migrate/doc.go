// Package migrate implements "holdfast import", which copies streams and their durable consumers from a JetStream server
// into Holdfast.
//
// It sends the source only info, list and message get requests. It keeps no state of its own: the target stores how far
// each stream has come, and rejects publishes until the import of that stream is done.
//
// A run inspects every stream on both sides, copies the messages of all, verifies all against the source, and only then
// creates the consumers and ends the imports. So a run that finds the source changed leaves every copy resumable.
package migrate
