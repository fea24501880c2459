// A module of its own, because apidiff needs a newer golang.org/x/tools than golangci-lint is pinned with.
module github.com/holdfast-mq/holdfast/tools/apidiff

go 1.27.0

toolchain go1.27.5

require (
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
	golang.org/x/tools v0.54.0
)

require (
	golang.org/x/mod v0.44.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
)
