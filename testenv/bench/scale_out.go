package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// resultPrefix marks the lines that the measurements in testenv/hosts log for the report.
const resultPrefix = "result: "

func scaleOutSection() section {
	const name = "<!-- bench-scale-out"
	return section{name + ": begin (replaced by make bench-scale-out; do not edit) -->", name + ": end -->"}
}

// measureScaleOut runs the measurements in testenv/hosts, and writes their results to out, progress to log.
func measureScaleOut(ctx context.Context, c *scaleOutConfig, out, log io.Writer) error {
	measure := func(_ *launcher, _ string, saved *savedRuns) (string, error) {
		var report strings.Builder
		for _, test := range c.Work {
			text, err := resume(saved, "scale-out "+test, func() (string, error) {
				return runHostsTest(ctx, c.Root, test, log)
			})
			if err != nil {
				return report.String(), fmt.Errorf("%s: %w", test, err)
			}
			report.WriteString(text)
		}
		return report.String(), nil
	}
	return runResumable(ctx, &c.resumableConfig, scaleOutSection(), out, measure)
}

// runHostsTest returns the results of one measurement as a list.
func runHostsTest(ctx context.Context, root, test string, log io.Writer) (string, error) {
	var output, results strings.Builder
	cmd := exec.CommandContext(ctx, "make", "hosts", "ARGS=-run Measure"+test)
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), "BENCH_SCALE_OUT=1")
	cmd.Stdout = io.MultiWriter(&output, log)
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		return "", err
	}
	for line := range strings.Lines(output.String()) {
		if _, result, ok := strings.Cut(line, resultPrefix); ok {
			results.WriteString("* " + result)
		}
	}
	if results.Len() == 0 {
		return "", fmt.Errorf("the test logged no line with %q", resultPrefix)
	}
	return results.String(), nil
}
