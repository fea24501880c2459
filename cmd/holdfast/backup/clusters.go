package backup

import (
	"fmt"
	"os"
	"slices"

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

// newestOfSeries returns the newest backup of a series' directory, and any other path unchanged. It warns if the directory
// has several clusters, because the newest may have started empty after the loss of the wanted one.
func newestOfSeries(env *shell.Env, path string) string {
	series, _, _ := listSeries(path) // the caller reports a path that it cannot read
	if len(series) == 0 {
		return path
	}
	newest := series[len(series)-1]
	if clusters := newestPerCluster(series); len(clusters) > 1 {
		warn(env, "%s has backups of %d clusters, and %s is used. To use another, give its file. The newest of each are:",
			path, len(clusters), newest)
		for _, b := range clusters {
			_, _ = fmt.Fprintln(env.Stderr, " ", b.describe()) // the reader may be gone
		}
	}
	return newest
}

func warn(env *shell.Env, format string, args ...any) {
	_, _ = fmt.Fprintf(env.Stderr, "Warning: "+format+"\n", args...) // the reader may be gone
}
