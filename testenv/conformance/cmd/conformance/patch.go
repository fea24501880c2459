package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// patchedSuite is the suite whose races are corrected.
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
		return nil, fmt.Errorf(
			"found the late stopwatch %d times, want once; if nats.go has fixed it, delete fixStopwatch",
			n,
		)
	}
	return bytes.Replace(source, faulty, []byte(stopwatch+deadline+between), 1), nil
}

// fixTimeouts corrects the cases that expect a request to exceed a timeout of a microsecond. With any server, the reply can
// arrive before the timer has fired. After a nanosecond the context has expired before the request is sent.
func fixTimeouts(source []byte) ([]byte, error) {
	return bytes.ReplaceAll(source, []byte(" 1 * time.Microsecond,"), []byte(" 1 * time.Nanosecond,")), nil
}

// patch returns the arguments with which go test builds the corrected suite from src, and writes their files to dir.
// An overlay cannot replace a file of the module cache, so it presents the suite as a package of this module.
func patch(src, dir string) (args []string, err error) {
	const pkg = "patched"
	files, err := filepath.Glob(filepath.Join(src, "*.go"))
	if err != nil {
		return nil, err
	}
	replace := make(map[string]string)
	for _, file := range files {
		replace[filepath.Join(pkg, filepath.Base(file))] = file
	}
	for name, fix := range map[string]func([]byte) ([]byte, error){
		"pull_test.go": fixStopwatch, "jetstream_test.go": fixTimeouts, "stream_test.go": fixTimeouts,
	} {
		source, err := os.ReadFile(filepath.Join(src, name))
		if err != nil {
			return nil, err
		}
		source, err = fix(source)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		fixed := filepath.Join(dir, name+".patched")
		replace[filepath.Join(pkg, name)] = fixed
		if err := os.WriteFile(fixed, source, 0o600); err != nil {
			return nil, err
		}
	}
	overlay := filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return nil, err
	}
	return []string{"-overlay", overlay, "./" + pkg}, os.WriteFile(overlay, text, 0o600)
}
