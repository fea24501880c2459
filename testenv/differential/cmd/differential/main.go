package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/differential"
)

// Exit codes.
const (
	exitSame = iota
	exitDifferent
	exitFailed
)

func main() { os.Exit(run()) }

func run() int {
	seeds := flag.Uint64("seeds", differential.FullRun, "how many seeds to run")
	first := flag.Uint64("first", 1, "the first seed")
	steps := flag.Int("steps", differential.DefaultSteps, "operations of each seed")
	shrink := flag.Duration("shrink", 30*time.Second, "how long to shrink a difference")
	replay := flag.String("replay", "", "run the script of this `file` instead")
	dir := flag.String("dir", "", "folder for data and scripts (default: a temporary one)")
	profile := flag.String("profile", "", "run only under this configuration: "+strings.Join(differential.Profiles(), ", "))
	verbose := flag.Bool("v", false, "tell every step")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if *seeds == 0 {
		return failed(errors.New("-seeds 0: nothing would be compared; give 1 or more"))
	}
	temporary := *dir == ""
	if temporary {
		d, err := os.MkdirTemp("", "differential-")
		if err != nil {
			return failed(err)
		}
		*dir = d
	}
	s := &differential.Suite{
		Steps: *steps, Dir: *dir, Out: os.Stdout, ShrinkFor: *shrink, Verbose: *verbose, Profile: *profile,
	}
	for i := range *seeds {
		s.Seeds = append(s.Seeds, *first+i)
	}
	do := s.Run
	switch {
	case *replay != "":
		do = func(ctx context.Context) (int, error) { return s.Replay(ctx, *replay) }
	case *profile == "":
		do = func(ctx context.Context) (int, error) { return runAll(ctx, s) }
	}
	failures, err := do(ctx)
	if err != nil {
		return failed(err)
	}
	if failures > 0 {
		return exitDifferent
	}
	if temporary { // else the scripts in it are needed
		if err := os.RemoveAll(*dir); err != nil {
			return failed(err)
		}
	}
	return exitSame
}

// The profiles other than the plain one get a share of the seeds, and short scripts unless the run is a full one.
const (
	seedsPerProfileSeed = 10
	shortSteps          = 40
)

// runAll runs the suite under every profile.
func runAll(ctx context.Context, all *differential.Suite) (int, error) {
	total := 0
	for _, name := range differential.Profiles() {
		s := *all
		s.Profile, s.Dir = name, filepath.Join(all.Dir, name)
		if name != differential.PlainProfile {
			s.Seeds = all.Seeds[:max(1, len(all.Seeds)/seedsPerProfileSeed)]
			if len(all.Seeds) < differential.FullRun {
				s.Steps = min(s.Steps, shortSteps)
			}
		}
		if _, err := fmt.Fprintf(s.Out, "profile %s\n", name); err != nil {
			return total, err
		}
		failures, err := s.Run(ctx)
		if total += failures; err != nil {
			return total, fmt.Errorf("profile %s: %w", name, err)
		}
	}
	return total, nil
}

func failed(err error) int {
	fmt.Fprintln(os.Stderr, "differential:", err)
	return exitFailed
}
