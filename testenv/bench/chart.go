package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// The chart's layout, in pixels.
const (
	chartWidth  = 900
	chartLeft   = 460 // titles end here
	chartRight  = 840
	chartTop    = 62
	chartBottom = 34
	chartRow    = 26
)

// A bar is one workload's ratio to another system.
type bar struct {
	title string
	ratio spread
}

// bars returns the three-node ratios, whether Holdfast wins them or not.
func bars(ws []work, done []measurement) []bar {
	var out []bar
	for i := range ws {
		w := &ws[i]
		if r := (row{w, clusterNodes, done}).ratioTo(streamAlways); r.n > 0 {
			out = append(out, bar{title: w.title, ratio: r})
		}
	}
	return out
}

func (b *bar) colour() string {
	if b.ratio.median < 1 {
		return "#cc3311"
	}
	return "#0077bb"
}

// chart draws the ratios to JetStream always.
func chart(all []bar) string {
	return drawBars("Holdfast's speed relative to JetStream with sync_interval always, three nodes",
		"Blue: faster than JetStream. Red: slower.", all)
}

// drawBars returns SVG. The bars start at 1 on a logarithmic axis, so half as fast is as long as twice as fast.
func drawBars(title, legend string, all []bar) string {
	low, high := -1.0, 1.0 // powers of two
	for _, b := range all {
		low = min(low, math.Floor(math.Log2(b.ratio.min)))
		high = max(high, math.Ceil(math.Log2(b.ratio.max)))
	}
	x := func(ratio float64) float64 {
		return chartLeft + (math.Log2(ratio)-low)/(high-low)*(chartRight-chartLeft)
	}
	end := chartTop + chartRow*len(all)
	var s strings.Builder
	put := func(format string, args ...any) { fmt.Fprintf(&s, format+"\n", args...) }
	put(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="13" role="img">`,
		chartWidth, end+chartBottom)
	put(`<title>%s</title><rect width="100%%" height="100%%" fill="#fff"/>`, title)
	put(`<text x="12" y="22" font-size="15" font-weight="bold">%s</text>`, title)
	put(`<text x="12" y="43" fill="#555">%s Thin line: range of the rounds.</text>`, legend)
	for power := low; power <= high; power++ {
		at := math.Exp2(power)
		put(`<path d="M%.1f %dV%d" stroke="#ccc"/><text x="%.1f" y="%d" text-anchor="middle">%g×</text>`,
			x(at), chartTop, end, x(at), end+18, at)
	}
	for i, b := range all {
		y, from, to := chartTop+chartRow*i+chartRow/2, x(1), x(b.ratio.median)
		put(`<text x="%d" y="%d" text-anchor="end">%s</text>`, chartLeft-10, y+4, html.EscapeString(b.title))
		put(`<rect x="%.1f" y="%d" width="%.1f" height="16" fill="%s"/>`, min(from, to), y-8, math.Abs(to-from), b.colour())
		put(`<path d="M%.1f %dH%.1f" stroke="#333"/>`, x(b.ratio.min), y, x(b.ratio.max))
		put(`<text x="%d" y="%d" text-anchor="end">%s</text>`, chartWidth-12, y+4, number(b.ratio.median))
	}
	put(`</svg>`)
	return s.String()
}
