package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

type config struct {
	mode, url, pids              string
	size, window, msgs, replicas int
	duration                     time.Duration
}

type result struct {
	Msgs      int     `json:"msgs"`
	Rate      float64 `json:"msgs_per_s"`
	P50       float64 `json:"p50_us"`
	P99       float64 `json:"p99_us"`
	ServerCPU float64 `json:"server_cpu_s_per_1m"`
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "amqpbench:", err)
		os.Exit(1) //nolint:forbidigo // main
	}
}

func run(args []string) error {
	c, err := parse(args)
	if err != nil {
		return err
	}
	base := context.Background() //nolint:forbidigo // main has no caller
	ctx, stop := signal.NotifyContext(base, os.Interrupt, syscall.SIGTERM)
	defer stop()
	r, err := measure(ctx, c)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

func parse(args []string) (*config, error) {
	if len(args) == 0 || (args[0] != "pub-sync" && args[0] != "pub-async" && args[0] != "workq") {
		return nil, errors.New("the first argument must be pub-sync, pub-async or workq")
	}
	c := &config{mode: args[0]}
	f := flag.NewFlagSet("amqpbench", flag.ContinueOnError)
	f.StringVar(&c.url, "url", "", "nodes, comma-separated; the first is used")
	f.StringVar(&c.pids, "pids", "", "server processes whose CPU time is counted, comma-separated")
	f.IntVar(&c.size, "size", 128, "payload bytes")
	f.IntVar(&c.window, "window", 1000, "unconfirmed publishes (pub-async, workq)")
	f.IntVar(&c.msgs, "msgs", 100_000, "most messages to publish")
	f.IntVar(&c.replicas, "replicas", 3, "members of the queue")
	f.DurationVar(&c.duration, "max-duration", time.Hour, "stop publishing after this long")
	f.Bool("json", true, "accepted for jsbench's sake: the output is always JSON")
	f.Bool("light", true, "accepted for jsbench's sake: there is one way to publish")
	if err := f.Parse(args[1:]); err != nil {
		return nil, err
	}
	if c.url, _, _ = strings.Cut(c.url, ","); c.url == "" || c.size < stampSize || c.window < 1 || c.msgs < 1 {
		return nil, fmt.Errorf("want --url, a --size of at least %d, and a positive --window and --msgs", stampSize)
	}
	if c.mode == "pub-sync" {
		c.window = 1
	}
	return c, nil
}

// cpuSeconds returns the user and system time of the processes: fields 14 and 15 of proc_pid_stat(5), in 1/100 s.
func cpuSeconds(pids string) (float64, error) {
	var ticks float64
	for pid := range strings.FieldsFuncSeq(pids, func(r rune) bool { return r == ',' }) {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		if err != nil {
			return 0, err
		}
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:])) // from field 3
		if len(fields) <= 15-3 {
			return 0, fmt.Errorf("unknown format %q", stat)
		}
		user, userErr := strconv.ParseFloat(fields[14-3], 64)
		system, systemErr := strconv.ParseFloat(fields[15-3], 64)
		if err := errors.Join(userErr, systemErr); err != nil {
			return 0, err
		}
		ticks += user + system
	}
	return ticks / 100, nil
}
