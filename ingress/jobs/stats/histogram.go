package stats

import (
	"iter"
	"math/bits"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// unitsPerSecond is a power of two, so that every power of two seconds is the bound of a bucket.
	unitsPerSecond = 8192
	// perOctave buckets divide each doubling, so a bucket is at most a quarter wider than its lower bound.
	perOctave = 4
	// maxDuration is the upper limit of a histogram. Longer durations are counted as this.
	maxDuration = 366 * 24 * time.Hour
	// bucketCount is enough buckets for maxDuration.
	bucketCount = 37 * perOctave
)

// Histogram counts durations in buckets of logarithmic width. It has memory only for the range that it has seen.
type Histogram struct {
	// Seconds is the sum of the durations. It is not stored.
	Seconds float64

	first  int // the bucket of counts[0]
	counts []uint64
}

// bucketOf returns the bucket of a duration. Like a floating-point number, a bucket is an exponent (shift) and the leading
// bits of the duration in units, so each doubling has perOctave buckets.
func bucketOf(d time.Duration) int {
	const common = 512 // a divisor of both constants, which keeps the product in range
	units := uint64(d) * (unitsPerSecond / common) / uint64(time.Second/common)
	shift := max(bits.Len64(units)-bits.Len64(perOctave), 0)
	return shift*perOctave + int(units>>shift)
}

// lowerBound returns the start of a bucket in seconds.
func lowerBound(bucket int) float64 {
	shift := max(bucket/perOctave-1, 0)
	return float64(uint64(bucket-shift*perOctave)<<shift) / unitsPerSecond
}

func (h *Histogram) observe(d time.Duration) {
	d = min(max(d, 0), maxDuration)
	bucket := bucketOf(d)
	if uint(bucket-h.first) >= uint(len(h.counts)) { // below or above the range; a negative offset wraps around
		h.extendRange(bucket, bucket+1)
	}
	h.counts[bucket-h.first]++
	h.Seconds += float64(d) / float64(time.Second)
}

// extendRange extends counts to include the buckets in [from, to).
func (h *Histogram) extendRange(from, to int) {
	if len(h.counts) == 0 {
		h.first = from
	}
	if from < h.first {
		h.counts = slices.Insert(h.counts, 0, make([]uint64, h.first-from)...)
		h.first = from
	}
	if missing := to - h.first - len(h.counts); missing > 0 {
		h.counts = append(h.counts, make([]uint64, missing)...)
	}
}

func (h *Histogram) merge(other *Histogram) {
	if len(other.counts) == 0 {
		return
	}
	h.extendRange(other.first, other.first+len(other.counts))
	for i, n := range other.counts {
		h.counts[other.first-h.first+i] += n
	}
	h.Seconds += other.Seconds
}

// Count returns the number of durations.
func (h *Histogram) Count() (count uint64) {
	for _, n := range h.counts {
		count += n
	}
	return count
}

// Cumulative yields bounds in seconds, each with the number of durations below it. The bounds are the powers of four from
// 1/64 to 4096.
func (h *Histogram) Cumulative() iter.Seq2[float64, uint64] {
	return func(yield func(float64, uint64) bool) {
		i, below := 0, uint64(0)
		for bound := 1.0 / 64; bound <= 4096; bound *= 4 {
			for ; i < len(h.counts) && lowerBound(h.first+i) < bound; i++ {
				below += h.counts[i]
			}
			if !yield(bound, below) {
				return
			}
		}
	}
}

func (h *Histogram) percentiles() jsapi.JobPercentiles {
	count := h.Count()
	at := func(share float64) time.Duration { return h.durationAt(share * float64(count)) }
	return jsapi.JobPercentiles{Count: count, P50: at(0.5), P95: at(0.95), P99: at(0.99)}
}

// durationAt returns the duration of a rank, as if the durations of a bucket were spread evenly.
func (h *Histogram) durationAt(rank float64) time.Duration {
	for i, n := range h.counts {
		if n > 0 && rank <= float64(n) {
			low, high := lowerBound(h.first+i), lowerBound(h.first+i+1)
			return time.Duration((low + (high-low)*rank/float64(n)) * float64(time.Second)).Round(time.Microsecond)
		}
		rank -= float64(n)
	}
	return 0
}
