package queue

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

const day = 24 * time.Hour

// limit returns a limit of a stream or consumer as text.
func limit[T int | int64](n T) string {
	if n <= 0 {
		return unlimited
	}
	return fmt.Sprint(n)
}

func rate(count int, period time.Duration) string {
	if count == 0 {
		return unlimited
	}
	return fmt.Sprint(count, "/", natsclient.Duration(period))
}

func sizeLimit(bytes int64) string {
	if bytes <= 0 {
		return unlimited
	}
	return humanize.IBytes(uint64(bytes))
}

// exactSize returns a limit in the largest unit that divides it, as --max-bytes takes it.
func exactSize(bytes int64) string {
	unit := ""
	for _, next := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if bytes <= 0 || bytes%1024 != 0 {
			break
		}
		bytes, unit = bytes/1024, next
	}
	return limit(bytes) + unit
}
