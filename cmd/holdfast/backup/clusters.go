package backup

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
)

// A storedBackup is a file of a series.
type storedBackup struct {
	path     string
	manifest *archive.Manifest
}

func (b storedBackup) describe() string {
	return fmt.Sprintf("%s (cluster %s, %s)", b.path, b.manifest.Cluster, describeBackup(b.manifest))
}

// newestPerCluster takes a series, and returns the newest backup of each cluster, newest first. A restored cluster
// continues the cluster that it was restored from. Files without a readable manifest belong to no cluster.
func newestPerCluster(series []string) (newest []storedBackup) {
	seen := map[string]bool{}
	for _, path := range slices.Backward(series) {
		m := readManifest(path)
		if m == nil || seen[m.Cluster] {
			continue
		}
		newest = append(newest, storedBackup{path, m})
		seen[m.Cluster] = true
		for _, ancestor := range m.RestoredFrom {
			seen[ancestor] = true
		}
	}
	return newest
}

func readManifest(path string) *archive.Manifest {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // read only
	r, err := archive.NewReader(f)
	if err != nil {
		return nil
	}
	return &r.Manifest
}

// newestOfSeries returns the newest backup of a series' directory, and any other path unchanged. It rejects a directory with
// several clusters, because the newest may have started empty after the loss of the wanted one.
func newestOfSeries(path string) (string, error) {
	series, _, _ := listSeries(path) // the caller reports a path that it cannot read
	if len(series) == 0 {
		return path, nil
	}
	clusters := newestPerCluster(series)
	if len(clusters) <= 1 {
		return series[len(series)-1], nil
	}
	var list strings.Builder
	for _, b := range clusters {
		list.WriteString("\n  " + b.describe())
	}
	return "", shell.Usage(fmt.Errorf("%s has backups of %d clusters, so give a file; the newest of each cluster are:%s",
		path, len(clusters), &list))
}

func warn(env *shell.Env, format string, args ...any) {
	_, _ = fmt.Fprintf(env.Stderr, "Warning: "+format+"\n", args...) // the reader may be gone
}
