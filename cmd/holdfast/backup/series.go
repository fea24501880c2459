package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// seriesLayout names the backups in a directory by their time, so that they sort by age.
const seriesLayout = "holdfast-20060102T150405.000Z.backup"

// addToSeries writes a backup into the directory c.File. Only if that succeeds, it deletes the oldest ones beyond c.Keep,
// and the remains of killed runs. It spares the newest backup of each of the last c.Keep other clusters: a cluster that has
// lost its volumes starts empty with a new ID, and its backups must not replace the good ones.
func (c *Cmd) addToSeries(env *shell.Env) error {
	if *c.Keep < 1 {
		return shell.Usage(fmt.Errorf("--keep: is %d; give 1 or more", *c.Keep))
	}
	complete, partial, err := listSeries(c.File)
	if err != nil {
		return shell.Usage(fmt.Errorf("%w; with --keep, give an existing directory", err))
	}
	next := Cmd{Client: c.Client, File: filepath.Join(c.File, time.Now().UTC().Format(seriesLayout))}
	if err := next.Run(env); err != nil {
		return err
	}
	surplus := max(0, len(complete)+1-*c.Keep)
	if !c.Client.JSON {
		for _, path := range complete[surplus:] {
			env.Line("Kept %s.", path)
		}
	}
	outdated := slices.Concat(partial, complete[:surplus])
	for i, other := range newestPerCluster(append(complete, next.File)) {
		if i == 0 || i > *c.Keep {
			continue
		}
		outdated = slices.DeleteFunc(outdated, func(path string) bool { return path == other.path })
		warn(env, "kept the newest backup of another cluster, %s. If this cluster has lost its data, restore that file. "+
			"Otherwise move or delete that cluster's backups.", other.describe())
	}
	for _, path := range outdated {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// listSeries returns the paths of the backups that addToSeries has written or begun in a directory, oldest first.
func listSeries(dir string) (complete, partial []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		name, _, unfinished := strings.Cut(strings.TrimPrefix(entry.Name(), "."), ".partial-")
		switch _, foreign := time.Parse(seriesLayout, name); {
		case foreign != nil || entry.IsDir():
		case unfinished:
			partial = append(partial, filepath.Join(dir, entry.Name()))
		default:
			complete = append(complete, filepath.Join(dir, entry.Name()))
		}
	}
	return complete, partial, err
}
