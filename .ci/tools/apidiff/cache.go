package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

// savedAPI has the export data of a module's packages, by their import paths.
type savedAPI struct {
	Module   string
	Packages map[string][]byte
}

// loadRelease returns the API in the file dir+".api". If that is missing, it first writes it from the checkout in dir.
func loadRelease(dir string) (*apidiff.Module, error) {
	text, err := os.ReadFile(dir + ".api")
	if errors.Is(err, fs.ErrNotExist) {
		text, err = saveRelease(dir)
	}
	if err != nil {
		return nil, err
	}
	var saved savedAPI
	if err := json.Unmarshal(text, &saved); err != nil {
		return nil, fmt.Errorf("%s.api is corrupt; remove it from the cache: %w", filepath.Base(dir), err)
	}
	module, imports := &apidiff.Module{Path: saved.Module}, map[string]*types.Package{}
	for _, path := range slices.Sorted(maps.Keys(saved.Packages)) {
		pkg, err := gcexportdata.Read(bytes.NewReader(saved.Packages[path]), token.NewFileSet(), imports, path)
		if err != nil {
			return nil, err
		}
		module.Packages = append(module.Packages, pkg)
	}
	return module, nil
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
	saved := savedAPI{Module: module.Path, Packages: map[string][]byte{}}
	for _, pkg := range module.Packages {
		var exported bytes.Buffer
		if err := gcexportdata.Write(&exported, token.NewFileSet(), pkg); err != nil {
			return nil, err
		}
		saved.Packages[pkg.Path()] = exported.Bytes()
	}
	text, err := json.Marshal(saved)
	if err != nil {
		return nil, err
	}
	return text, os.WriteFile(dir+".api", text, 0o600)
}
