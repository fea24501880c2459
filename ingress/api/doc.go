// Package api handles $JS.API requests: it validates each one, reads or plans what it asks for, and builds the JSON
// reply. It depends only on plans and wire types; the caller decides which node replies, and when.
//
// A read uses the applied state and is answered at once. A change is an operation of the group's planner, and is
// answered when its envelope is applied. A large purge continues in bounded steps, so that no request blocks a group.
package api
