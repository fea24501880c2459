// Package signedlink makes and verifies the signed links of the HTTP API, and implements "holdfast link".
// docs/reference/http.md has the format, and testenv/cases/links.json the test vectors that the libraries share.
package signedlink
