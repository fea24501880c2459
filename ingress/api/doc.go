// Package api handles $JS.API requests: it validates each one, reads or plans what it asks for, and builds the JSON
// reply. It depends only on plans and wire types; the caller decides which node replies, and when.
//
// # The path of a request
//
//  1. Package request wraps a request in a Call (call.go), which sends at most one reply. The metadata leader (package
//     metaapi) or the engine of the stream's group (ingress/engine/api.go) handles it.
//  2. Precheck (precheck.go) rejects an unsupported verb, too high an API level and a malformed body. PrepareCreate and
//     PrepareUpdate (stream.go) validate a stream's configuration, and DecodeImport (import.go) a step of an import.
//  3. A read, such as Get (get.go), uses the applied state. Call.Read (read.go) moves a long one off the engine's
//     goroutine.
//  4. A change is an operation of the group's planner (plan.Op). Its Plan writes into the open envelope, which is the next
//     Raft entry, and its Done replies when that envelope is applied. MsgDelete (ops.go) is the simplest. A large Purge
//     (purge.go) continues in bounded steps, so that no request blocks a group.
//  5. Call.Answer or Call.Error encodes the reply, and shortens a page that exceeds the payload limit (encode.go).
//
// Requests about consumers and jobs use Call too, but are handled by packages consumer and jobqueue.
package api
