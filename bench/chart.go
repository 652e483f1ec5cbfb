package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// A chart paints its own background. So it is legible even if the page has the other scheme.
const chartStyle = `text { font: 15px system-ui, sans-serif; fill: currentColor }
svg { color: #1f2328 } .page { fill: #fff } .grid { stroke: #d8dee4 } .note { color: #59636e }
.join { color: #1a7f37 } .raftlock { color: #0969da } .raw { color: #8250df } .redis { color: #bc4c00 } .hashicorp { color: #59636e } .etcd { color: #1b7c83 }
.title { font-weight: 600; font-size: 17px } .end { text-anchor: end } .middle { text-anchor: middle }
.range { fill: none; stroke: currentColor; stroke-width: 1.5 } .curve { fill: none; stroke: currentColor; stroke-width: 2.2 }
@media (prefers-color-scheme: dark) {
svg { color: #e6edf3 } .page { fill: #0d1117 } .grid { stroke: #30363d } .note { color: #9198a1 }
.join { color: #3fb950 } .raftlock { color: #4493f8 } .raw { color: #ab7df8 } .redis { color: #f0883e } .hashicorp { color: #9198a1 } .etcd { color: #39c5cf }
}`

// chart is an SVG file, 800 wide.
type chart struct{ text strings.Builder }

func newChart(height int, title, note string) *chart {
	c := &chart{}
	c.add(`<svg xmlns="http://www.w3.org/2000/svg" width="800" height="%d" viewBox="0 0 800 %[1]d" role="img">`, height)
	c.add("<title>%s</title>\n<style>\n%s\n</style>", title, chartStyle)
	c.add(`<rect class="page" width="800" height="%d" rx="8"/>`, height)
	c.label(20, 28, "title", title)
	c.label(20, 52, "note", note)
	return c
}

func (c *chart) add(format string, args ...any) { fmt.Fprintf(&c.text, format+"\n", args...) }

// label writes a text whose middle is at the height y.
func (c *chart) label(x, y float64, class, text string) {
	c.add(`<text x="%.1f" y="%.1f" class="%s">%s</text>`, x, y+5, class, text)
}

func (c *chart) String() string { return c.text.String() + "</svg>\n" }

// ranked returns the systems, the fastest under this load first.
func (r *report) ranked(l load) []system {
	return slices.SortedStableFunc(slices.Values(r.rated()), func(a, b system) int {
		return cmp.Compare(r.rate(b.name, l).median, r.rate(a.name, l).median)
	})
}

// bars draws the headline load on a linear scale.
func (r *report) bars() string {
	const left, width, top, row = 230, 490, 92, 32
	l, most := r.headline(), 0.0
	for _, s := range r.rated() {
		most = max(most, r.rate(s.name, l).high)
	}
	c := newChart(top+row*len(r.rated()), fmt.Sprintf("Pairs of acquire and release a second, %d workers", l.workers),
		"Medians; lines span all rounds. Redis is one server, the others have three members.")
	for i, s := range r.ranked(l) {
		f, y, scale := r.rate(s.name, l), float64(top+row*i), width/most
		c.label(left-10, y, "end", s.label)
		c.add(`<rect class="%s" x="%d" y="%.1f" width="%.1f" height="22" fill="currentColor"/>`, s.family, left, y-11, f.median*scale)
		c.add(`<path class="range" d="M%.1f %.1fv8m0-4H%.1fm0-4v8"/>`, left+f.low*scale, y-4, left+f.high*scale)
		c.label(left+f.high*scale+8, y, "", short(f.median))
	}
	return c.String()
}

// curves draws the rates for each number of workers, on a logarithmic scale.
func (r *report) curves() string {
	const left, right, top, bottom = 70, 520, 85, 445
	low, high := math.Inf(1), math.Inf(-1)
	for _, s := range r.rated() {
		for _, n := range r.workers {
			v := math.Log10(r.rate(s.name, load{workers: n}).median)
			low, high = min(low, v-0.2), max(high, v+0.2)
		}
	}
	x := func(i int) float64 { return left + float64(i*(right-left))/float64(max(len(r.workers)-1, 1)) }
	y := func(v float64) float64 { return bottom - (math.Log10(v)-low)/(high-low)*(bottom-top) }

	c := newChart(505, "Pairs of acquire and release a second", "Medians on a logarithmic scale. Redis is one server, the others have three members.")
	for _, v := range ticks(low, high) {
		c.add(`<path class="grid" d="M%d %.1fH%d"/>`, left, y(v), right)
		c.label(left-10, y(v), "note end", short(v))
	}
	for i, n := range r.workers {
		c.label(x(i), bottom+16, "note middle", fmt.Sprint(n))
	}
	c.label((left+right)/2, bottom+40, "note middle", "workers")
	for rank, s := range r.ranked(load{workers: slices.Max(r.workers)}) {
		var points []string
		for i, n := range r.workers {
			height := y(r.rate(s.name, load{workers: n}).median)
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(i), height))
			c.add(`<circle class="%s" cx="%.1f" cy="%.1f" r="3" fill="currentColor"/>`, s.family, x(i), height)
		}
		line := fmt.Sprintf(`class="curve %s" stroke-dasharray="%s"`, s.family, cmp.Or(s.dashes, "none"))
		legend := float64(top + 20 + 28*rank)
		c.add(`<polyline %s points="%s"/>`, line, strings.Join(points, " "))
		c.add(`<path %s d="M%d %.1fh36"/>`, line, right+24, legend)
		c.label(right+68, legend, s.family, s.label)
	}
	return c.String()
}

// ticks returns the values 1, 3, 10, 30 and so on whose logarithm is between low and high.
func ticks(low, high float64) (values []float64) {
	for power := int(math.Floor(low)); float64(power) <= high; power++ {
		for _, v := range []float64{math.Pow10(power), 3 * math.Pow10(power)} {
			if at := math.Log10(v); low <= at && at <= high {
				values = append(values, v)
			}
		}
	}
	return values
}
