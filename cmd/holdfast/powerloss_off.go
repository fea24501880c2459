//go:build !powerloss

package main

import "github.com/holdfast-mq/holdfast/storage"

// fileSystem returns the file system of the data directory. nil means that of the operating system.
func fileSystem(string) (storage.FS, error) { return nil, nil } //nolint:ireturn,nilnil // each build tag has its own version
