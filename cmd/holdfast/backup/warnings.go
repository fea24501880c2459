package backup

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
)

// printWarnings prints the warnings that the source of a backup has stored in it.
func printWarnings(env *shell.Env, m *archive.Manifest) {
	for _, text := range m.Warnings {
		warn(env, "%s", text)
	}
}
