module github.com/holdfast-mq/holdfast/testenv/lazyfs

go 1.27.0

toolchain go1.27.5

require github.com/hanwen/go-fuse/v2 v2.12.1

require golang.org/x/sys v0.51.0 // indirect
