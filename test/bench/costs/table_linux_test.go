package costs

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

var columns = [...]string{"confirms/s", "deliveries/s", "CPU ms/s", "wake-ups/s", "disk writes/s", "confirm p50 µs", "p99 µs", "delivery p50 µs"}

// sample is the result of a slice, in the order of columns.
type sample [len(columns)]float64

func newSample(before, after usage, confirms, deliveries []time.Duration) sample {
	seconds := after.at.Sub(before.at).Seconds()
	return sample{
		float64(len(confirms)) / seconds,
		float64(len(deliveries)) / seconds,
		1000 * (after.cpu - before.cpu).Seconds() / seconds,
		float64(after.wakeUps-before.wakeUps) / seconds,
		float64(after.diskWrites-before.diskWrites) / seconds,
		percentile(confirms, 50),
		percentile(confirms, 99),
		percentile(deliveries, 50),
	}
}

func percentile(all []time.Duration, percent int) (microseconds float64) {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return float64(all[len(all)*percent/100].Microseconds())
}

// formatTable shows the means of each cluster, and the ratios of the first to each other one.
func formatTable(title string, clusters []*cluster, samples [][]sample) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 0, 2, ' ', tabwriter.AlignRight)
	writeRow := func(name string, cell func(column int) string) {
		fmt.Fprint(w, name, "\t")
		for column := range columns {
			fmt.Fprint(w, cell(column), "\t")
		}
		fmt.Fprintln(w)
	}
	writeRow(title, func(column int) string { return columns[column] })
	for i, c := range clusters {
		writeRow(c.name, func(column int) string { return fmt.Sprintf("%.0f", mean(valuesOf(samples[i], column))) })
		if i > 0 {
			writeRow("ratio", func(column int) string {
				return formatRatio(valuesOf(samples[0], column), valuesOf(samples[i], column))
			})
		}
	}
	w.Flush()
	return out.String()
}

func valuesOf(samples []sample, column int) (values []float64) {
	for _, s := range samples {
		values = append(values, s[column])
	}
	return values
}

func mean(values []float64) (result float64) {
	for _, v := range values {
		result += v / float64(len(values))
	}
	return result
}

// formatRatio returns the geometric mean of the pairs' ratios, and twice its standard error. From about 20 pairs on,
// that is a confidence of 95 %.
func formatRatio(current, old []float64) string {
	if slices.Contains(current, 0) || slices.Contains(old, 0) {
		return "-"
	}
	var logs []float64
	for i := range current {
		logs = append(logs, math.Log(current[i]/old[i]))
	}
	centre, squares, n := mean(logs), 0.0, float64(len(logs))
	for _, x := range logs {
		squares += (x - centre) * (x - centre)
	}
	ratio := math.Exp(centre)
	return fmt.Sprintf("%.2f±%.2f", ratio, 2*ratio*math.Sqrt(squares/(n-1)/n))
}
