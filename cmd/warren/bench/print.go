package bench

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"
)

// printLive prints the rates every second until ctx ends. On a terminal, each line overwrites the last.
func printLive(ctx context.Context, r *benchRun, begin time.Time, out io.Writer, terminal bool) {
	tick := time.NewTicker(benchTick)
	defer tick.Stop()
	var published, confirmed, consumed uint64
	last := begin
	for {
		select {
		case <-ctx.Done():
			if terminal {
				fmt.Fprint(out, "\r\x1b[K")
			}
			return
		case now := <-tick.C:
			p, c, d := r.counters.published.Load(), r.counters.confirmed.Load(), r.counters.consumed.Load()
			s := now.Sub(last).Seconds()
			line := fmt.Sprintf("%4.0fs  published %8.0f/s  confirmed %8.0f/s  consumed %8.0f/s", now.Sub(begin).Seconds(),
				float64(p-published)/s, float64(c-confirmed)/s, float64(d-consumed)/s)
			if terminal {
				line = "\r" + line + "  " + progressBar(now.Sub(begin), r.duration) + "\x1b[K"
			} else {
				line += "\n"
			}
			fmt.Fprint(out, line)
			published, confirmed, consumed, last = p, c, d, now
		}
	}
}

func progressBar(elapsed, total time.Duration) string {
	const width = 20
	filled := int(min(1, float64(elapsed)/float64(total)) * width)
	b := make([]byte, 0, width+2)
	b = append(b, '[')
	for i := range width {
		if i < filled {
			b = append(b, '#')
		} else {
			b = append(b, '.')
		}
	}
	return string(append(b, ']'))
}

// reportedQuantiles are the latency quantiles in the final report.
var reportedQuantiles = []float64{0.5, 0.95, 0.99, 0.999, 1}

func printResult(out io.Writer, r *benchRun, publishTime, totalTime time.Duration) {
	c := r.counters
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	printRate := func(label string, n uint64, elapsed time.Duration) {
		fmt.Fprintf(w, "%s\t%d\t%.0f/s\t%.1f MB/s\n", label, n, float64(n)/elapsed.Seconds(), float64(n)*float64(r.sizeBytes)/1e6/elapsed.Seconds())
	}
	printRate("published", c.published.Load(), publishTime)
	if r.confirmWindow > 0 {
		printRate("confirmed", c.confirmed.Load(), publishTime)
	}
	if r.options.consumers > 0 {
		printRate("consumed", c.consumed.Load(), totalTime)
	}
	fmt.Fprintln(w, "\nlatency\tp50\tp95\tp99\tp99.9\tmax")
	printLatency := func(label string, h *histogram) {
		fmt.Fprint(w, label)
		for _, d := range h.percentiles(reportedQuantiles...) {
			fmt.Fprintf(w, "\t%s", shortDuration(d))
		}
		fmt.Fprintln(w)
	}
	if r.confirmWindow > 0 {
		printLatency("confirm", &r.confirmLatency)
	}
	if r.options.consumers > 0 {
		printLatency("end-to-end", &r.endToEndLatency)
	}
	w.Flush()
	if r.options.consumers > 0 {
		fmt.Fprintf(out, "\nlost %d, duplicates %d, nacked %d\n", c.lostCount(), c.duplicates.Load(), c.nacked.Load())
	}
}

// shortDuration formats d with about three significant digits.
func shortDuration(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return fmt.Sprintf("%.0fµs", float64(d)/float64(time.Microsecond))
	case d < time.Second:
		return fmt.Sprintf("%.2fms", float64(d)/float64(time.Millisecond))
	}
	return fmt.Sprintf("%.2fs", d.Seconds())
}
