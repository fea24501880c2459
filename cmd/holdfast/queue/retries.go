package queue

import (
	"errors"
	"fmt"
	"math"
	"sort"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// meanWait is the average of a retry's random wait, as a share of its longest one.
const meanWait = 0.75

// longestRetries returns the most time, in nanoseconds, that a job waits between a number of attempts.
func longestRetries(settings jsapi.JobConsumer, attempts int) (total float64) {
	wait, retries := settings.RetryBase, attempts-1
	for ; retries > 0 && wait > 0 && wait < settings.RetryMax; retries-- {
		total += float64(wait)
		wait = min(2*wait, settings.RetryMax)
	}
	return total + float64(retries)*float64(wait)
}

// attemptsFor returns the fewest attempts whose waits add up to a duration on average.
func attemptsFor(settings jsapi.JobConsumer, d time.Duration) int {
	return 1 + sort.Search(math.MaxInt32-1, func(retries int) bool {
		return meanWait*longestRetries(settings, 1+retries) >= float64(d)
	})
}

// checkRetryFor rejects --retry-for if the consumer, to which the flags have been applied, does not wait between attempts.
func (s *consumerSettings) checkRetryFor(cfg *jsapi.ConsumerConfig) error {
	if s.RetryFor != nil && cfg.JobConsumer().RetryBase == 0 {
		return errors.New("--retry-for needs waits between attempts; give --retry-base and --retry-max above 0")
	}
	return nil
}

// describeRetries describes how long a job that keeps failing is retried.
func describeRetries(cfg *jsapi.ConsumerConfig) string {
	switch longest := longestRetries(cfg.JobConsumer(), cfg.MaxDeliver); {
	case cfg.MaxDeliver <= 0:
		return "retries never end"
	case longest > float64(endless):
		return "retries last for years"
	case cfg.MaxDeliver == 1:
		return "no retries"
	case longest == 0:
		return "retries do not wait"
	default:
		return fmt.Sprintf("retries last about %s, at most %s", natsclient.RoughDuration(time.Duration(meanWait*longest)),
			natsclient.RoughDuration(time.Duration(longest)))
	}
}
