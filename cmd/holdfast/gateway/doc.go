// Package gateway implements "holdfast http", which translates HTTP requests into those of the job protocol. It stores
// nothing, has no users of its own, and leaves every rule about jobs to the server.
//
// An exchange is one request. It is routed (route.go), admitted (limits.go) and authorized (access.go), and then served
// through its login's session of package natspool. docs/reference/http.md and openapi.yaml describe the API.
//
// Event streams take turns to read stored output. The link or login with the fewest turns in progress comes first, and the
// newest stream gets every other turn. Streams that nobody reads therefore hardly delay a new reader.
package gateway
