package queue

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const day = 24 * time.Hour

// limit returns a limit of a stream or consumer as text.
func limit[T int | int64](n T) string {
	if n <= 0 {
		return unlimited
	}
	return fmt.Sprint(n)
}

// duration returns a setting exactly, without the units that are zero: "1h", "2d12h" or "1.5s".
func duration(d time.Duration) string {
	var text string
	for i, unit := range []time.Duration{day, time.Hour, time.Minute} {
		if d >= unit {
			text += fmt.Sprintf("%d%c", int64(d/unit), "dhm"[i])
			d %= unit
		}
	}
	if d != 0 || text == "" {
		text += d.String()
	}
	return text
}

// roughDuration rounds a measured duration to two units, and to seconds at least.
func roughDuration(d time.Duration) string {
	switch {
	case d >= day:
		return duration(d.Round(time.Hour))
	case d >= time.Hour:
		return duration(d.Round(time.Minute))
	}
	return duration(max(d.Round(time.Second), time.Second))
}

func rate(j jsapi.JobConsumer) string {
	if j.RateCount == 0 {
		return unlimited
	}
	return fmt.Sprint(j.RateCount, "/", duration(j.RatePeriod))
}

// size rounds a number of bytes: "11.4 MiB".
func size(bytes uint64) string {
	if bytes < 1024 {
		return count(bytes, "byte")
	}
	n, unit := float64(bytes)/1024, 0
	for ; n >= 1023.95; unit++ {
		n /= 1024
	}
	return fmt.Sprintf("%s %ciB", strings.TrimSuffix(strconv.FormatFloat(n, 'f', 1, 64), ".0"), "KMGTPE"[unit])
}

func sizeLimit(bytes int64) string {
	if bytes <= 0 {
		return unlimited
	}
	return size(uint64(bytes))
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
