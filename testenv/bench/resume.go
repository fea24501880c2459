package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// savedRuns holds the finished pieces of a long benchmark in a file, so that several runs make one report.
type savedRuns struct {
	file string // empty: nothing is saved

	Revisions []string                   // of the runs
	Pieces    map[string]json.RawMessage // by a key that has the piece's name and sizes
}

// A rowFigure is one measurement of a round. Row is an index into the chosen rows.
type rowFigure struct {
	Row    int
	System kind
	Figure float64
}

func openSavedRuns(file string) (*savedRuns, error) {
	p := &savedRuns{file: file, Pieces: map[string]json.RawMessage{}}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err == nil {
		err = json.Unmarshal(text, p)
	}
	if err != nil {
		return nil, fmt.Errorf("--resume: %w", err)
	}
	return p, nil
}

// addRevision notes the commit of this run, and returns the commits of all runs.
func (p *savedRuns) addRevision(revision string) string {
	if !slices.Contains(p.Revisions, revision) {
		p.Revisions = append(p.Revisions, revision)
	}
	return strings.Join(p.Revisions, " and ")
}

// resume returns a saved piece, or measures and saves it. A piece that fails is not saved.
func resume[T any](p *savedRuns, key string, measure func() (T, error)) (piece T, err error) {
	if text, ok := p.Pieces[key]; ok {
		err = json.Unmarshal(text, &piece)
		return piece, err
	}
	piece, err = measure()
	if err != nil || p.file == "" {
		return piece, err
	}
	p.Pieces[key], err = json.Marshal(piece)
	if err != nil {
		return piece, err
	}
	text, err := json.Marshal(p)
	if err != nil {
		return piece, err
	}
	next := p.file + ".next" // an interrupted write must not lose the earlier pieces
	if err := os.WriteFile(next, text, 0o600); err != nil {
		return piece, err
	}
	return piece, os.Rename(next, p.file)
}
