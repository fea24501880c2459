package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

// loadRelease returns the API in the file dir+".api". If that is missing, it first writes it from the checkout in dir.
func loadRelease(dir string) (*apidiff.Module, error) {
	saved, err := os.ReadFile(dir + ".api")
	if errors.Is(err, fs.ErrNotExist) {
		saved, err = saveRelease(dir)
	}
	if err != nil {
		return nil, err
	}
	path, bundle, _ := bytes.Cut(saved, []byte("\n"))
	packages, err := gcexportdata.ReadBundle(bytes.NewReader(bundle), token.NewFileSet(), map[string]*types.Package{})
	if err != nil {
		return nil, fmt.Errorf("%s.api is corrupt; remove it: %w", dir, err)
	}
	return &apidiff.Module{Path: string(path), Packages: packages}, nil
}

func saveRelease(dir string) ([]byte, error) {
	checkout, err := filepath.EvalSymlinks(dir) // a go.mod may refer to its parent directory
	if err != nil {
		return nil, err
	}
	module, err := load(checkout)
	if err != nil {
		return nil, err
	}
	saved := bytes.NewBufferString(module.Path + "\n")
	if err := gcexportdata.WriteBundle(saved, token.NewFileSet(), module.Packages); err != nil {
		return nil, err
	}
	return saved.Bytes(), os.WriteFile(dir+".api", saved.Bytes(), 0o600)
}
