package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// patchedSuite is the suite that fixStopwatch corrects.
const patchedSuite = "jetstream/test"

// fixStopwatch corrects TestPullConsumerMessagesNextWithTimeout, which sets a deadline before it starts its stopwatch.
// With any server, it measures too little if its goroutine is preempted between the two.
func fixStopwatch(source []byte) ([]byte, error) {
	const (
		deadline  = "\t\t\tctx1, cancel2 := context.WithTimeout(context.Background(), 100*time.Millisecond)\n"
		between   = "\t\t\tdefer cancel2()\n\n"
		stopwatch = "\t\t\tstart := time.Now()\n"
	)
	faulty := []byte(deadline + between + stopwatch)
	if n := bytes.Count(source, faulty); n != 1 {
		return nil, fmt.Errorf("found the late stopwatch %d times, want once; if nats.go has fixed it, delete patch.go", n)
	}
	return bytes.Replace(source, faulty, []byte(stopwatch+deadline+between), 1), nil
}

// patch returns the arguments with which go test builds the corrected suite from src, and writes their files to dir.
// An overlay cannot replace a file of the module cache, so it presents the suite as a package of this module.
func patch(src, dir string) (args []string, err error) {
	const pkg, faulty = "patched", "pull_test.go"
	source, err := os.ReadFile(filepath.Join(src, faulty))
	if err != nil {
		return nil, err
	}
	if source, err = fixStopwatch(source); err != nil {
		return nil, fmt.Errorf("%s: %w", faulty, err)
	}
	files, err := filepath.Glob(filepath.Join(src, "*.go"))
	if err != nil {
		return nil, err
	}
	replace := make(map[string]string)
	for _, file := range files {
		replace[filepath.Join(pkg, filepath.Base(file))] = file
	}
	fixed, overlay := filepath.Join(dir, faulty+".patched"), filepath.Join(dir, "overlay.json")
	replace[filepath.Join(pkg, faulty)] = fixed
	if err := os.WriteFile(fixed, source, 0o600); err != nil {
		return nil, err
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return nil, err
	}
	return []string{"-overlay", overlay, "./" + pkg}, os.WriteFile(overlay, text, 0o600)
}
