package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/demo"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/dev"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/host/collector"
)

const (
	// devReadyPoll is shorter than readyPoll, because every test run waits for it.
	devReadyPoll = 5 * time.Millisecond
	// devStartTimeout allows for a heavily loaded machine.
	devStartTimeout = time.Minute
	// binaryVariable tells the libraries' test helpers which program to start as "holdfast dev".
	binaryVariable = "HOLDFAST_BINARY"
)

type devCmd struct {
	dev.Options `embed:""`
}

// devReport is the line of --json.
type devReport struct {
	URL     string `json:"url"`
	Console string `json:"console"`
	Dir     string `json:"dir"`
	PID     int    `json:"pid"`
	Version string `json:"version"`
}

// Run runs a throwaway node, and removes its data afterwards.
func (c *devCmd) Run(env *shell.Env) (err error) {
	var parentExited <-chan struct{}
	if c.ExitWithParent {
		parentExited = dev.ParentExited(env.Context, env.Stdin)
	}
	log, err := newLogger(c.LogLevel, "console", env.Stderr)
	if err != nil {
		return shell.Usage(err)
	}
	cfg, err := c.Config(env.Context)
	if err != nil {
		return err
	}
	api, err := gateway.NewEmbedded(c.LinkSecretFile)
	if err != nil {
		return shell.Usage(err)
	}
	cfg.AdminMiddleware = api.Wrap
	folder, err := dev.NewFolder(env.Context)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, folder.Remove()) }()
	cfg.Logger, cfg.DataDir = log, filepath.Join(folder.Path, "data")
	if err := os.Mkdir(cfg.DataDir, 0o700); err != nil { // the node would sync a directory that it creates
		return err
	}
	stopTuning := collector.Tune(env.Context)
	defer stopTuning()
	n, err := startNode(env, cfg)
	if err != nil || n == nil {
		return err
	}
	stopAPI := api.Start(env, n.ClientURL())
	err = c.awaitExit(env, n, folder.Path, parentExited)
	stopAPI()
	if err != nil {
		return stopFailedNode(env, n, log, err)
	}
	return stopNode(env, n, stopTimeout)
}

// awaitExit announces the node once it is ready. It returns nil on a request to exit, or the node's failure.
func (c *devCmd) awaitExit(env *shell.Env, n *node.Node, dir string, parentExited <-chan struct{}) error {
	tick := time.NewTicker(devReadyPoll)
	defer tick.Stop()
	deadline := time.Now().Add(devStartTimeout)
	for {
		select {
		case <-env.Signals:
			return nil
		case <-parentExited:
			return nil
		case err := <-n.Failed():
			return err
		case <-tick.C:
			reasons := n.Readiness()
			if len(reasons) == 0 {
				tick.Stop()
				c.announceNode(env, n, dir)
			} else if time.Now().After(deadline) {
				return errors.New("it did not become ready: " + strings.Join(reasons, "; "))
			}
		}
	}
}

func (c *devCmd) announceNode(env *shell.Env, n *node.Node, dir string) {
	report := devReport{
		URL: n.ClientURL(), Console: n.AdminURL() + "/", Dir: dir, PID: os.Getpid(), Version: node.BuildVersion(),
	}
	if c.JSON {
		_ = json.NewEncoder(env.Stdout).Encode(report) // the reader may be gone
		return
	}
	env.Line("Holdfast %s is ready for development.\n", report.Version)
	env.Line("  clients  %s", report.URL)
	if l := n.ClientListener(); l.Open {
		env.Line("           Warning: anybody who can reach %s may connect.", l.Addr)
	} else if os.Getenv("HOLDFAST_CONTAINER") == "true" {
		env.Line("           A published port does not reach the container's loopback; add --bind 0.0.0.0.")
	}
	env.Line("  console  %s", report.Console)
	env.Line("  HTTP API %sv1/openapi.json\n", report.Console)
	env.Line("Next, in another terminal:\n")
	for _, line := range demo.FirstSteps(report.URL) {
		env.Line("  %s", line)
	}
	env.Line("\nCtrl-C stops the node and deletes all its jobs. To keep them, use holdfast serve.")
}
