//go:build unix

package scale

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"warren/test/harness"
)

// Parameters of `make bench NAME=compare`. Without OLD, the build is compared with itself.
const (
	oldEnv          = "OLD"
	scenariosEnv    = "SCENARIOS" // comma-separated names
	roundsEnv       = "ROUNDS"
	timeEnv         = "TIME" // duration of one load
	defaultLoadTime = time.Second
	// warmUp is how long a new cluster runs the load before it is measured.
	warmUp = time.Second
)

// scenario is a named set of `warren bench` flags. The defaults are 1 KiB messages, durable queues, confirms,
// acks and 256 messages in flight.
type scenario struct{ name, description, flags string }

var scenarios = []scenario{
	{"one", "1 queue, 1 publisher, 1 consumer", "--queues 1 --publishers 1 --consumers 1"},
	{"four", "4 queues with 1 publisher and 1 consumer each", "--queues 4 --publishers 4 --consumers 4"},
	{"shared", "1 queue, 4 publishers, 4 consumers", "--queues 1 --publishers 4 --consumers 4"},
	{"fifty", "50 queues with 1 publisher and 1 consumer each, window 16", "--queues 50 --publishers 50 --consumers 50 --confirm-window 16"},
	{"small", "2 queues, 64 bytes, window 1024", "--queues 2 --publishers 2 --consumers 2 --confirm-window 1024 --prefetch 1024 --size 64"},
	{"large", "2 queues, 64 KiB, window 64", "--queues 2 --publishers 2 --consumers 2 --confirm-window 64 --size 65536"},
	{"bulk", "1 queue, window 4096", "--confirm-window 4096 --prefetch 4096"},
	{"rate3000", "3 000 messages per second", "--rate 3000"},
	{"rate500", "500 messages per second", "--rate 500"},
	{"single", "1 message at a time", "--confirm-window 1"},
	{"transient", "a transient queue, no acknowledgements", "--durable=false --auto-ack"},
}

// metricColumns describes the elements of measurements, in order.
var metricColumns = [...]struct {
	name     string
	decimals int
}{{"messages/s", 0}, {"CPU µs/message", 1}, {"memory MiB", 0}, {"confirm p50 ms", 2}, {"confirm p99 ms", 2}, {"delivery p50 ms", 2}}

type measurements [len(metricColumns)]float64

// build is a binary and the measurements of its runs.
type build struct {
	name, exe string
	runs      []measurements
}

func TestTwoBuildsComparison(t *testing.T) {
	requireProc(t)
	currentExe := harness.Binary(t)
	before := &build{name: "itself", exe: currentExe}
	selected, rounds, duration := scenarios[:1], envInt(roundsEnv, 1), loadTime(t)
	if rev := os.Getenv(oldEnv); rev != "" {
		selected = selectScenarios(t, os.Getenv(scenariosEnv)) // validate the names before the slow build
		before = &build{name: rev, exe: harness.BuildRevision(t, rev)}
	}
	after := &build{name: "this build", exe: currentExe}
	var rows []string
	for _, s := range selected {
		before.runs, after.runs = nil, nil
		for round := range rounds {
			for _, b := range []*build{before, after} {
				ok := t.Run(fmt.Sprintf("%s, %s, round %d", s.name, b.name, round+1), func(t *testing.T) { // a subtest, so that the cluster and its data are cleaned up
					b.runs = append(b.runs, measureScenario(t, startClusterWith(t, b.exe), currentExe, s, duration))
				})
				if !ok {
					t.FailNow()
				}
			}
		}
		fmt.Printf("\n%s: %s (warren bench %s)\n%s\n", s.name, s.description, s.flags, sideBySide(before, after))
		rows = append(rows, markdownRow(s, after))
	}
	fmt.Printf("Results of %s, formatted for docs/reference/benchmarks.md:\n\n%s\n", after.name, strings.Join(rows, ""))
}

// selectScenarios returns the scenarios in a comma-separated list, or all if it is empty.
func selectScenarios(t *testing.T, names string) (chosen []scenario) {
	if names == "" {
		return scenarios
	}
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
		if i < 0 {
			t.Fatalf("%s: unknown scenario %q; see docs/reference/benchmarks.md", scenariosEnv, name)
		}
		chosen = append(chosen, scenarios[i])
	}
	return chosen
}

func loadTime(t *testing.T) time.Duration {
	duration, err := time.ParseDuration(cmp.Or(os.Getenv(timeEnv), defaultLoadTime.String()))
	if err != nil {
		t.Fatalf("%s: %v", timeEnv, err)
	}
	return duration
}

func startClusterWith(t *testing.T, exe string) *harness.Cluster {
	c := harness.New(t, nodes, nodeFlags()...)
	for i := range nodes {
		c.Node(i + 1).SetExe(exe)
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	return c
}

// measureScenario warms up a new cluster and measures a scenario, using the bench command of the given
// binary.
func measureScenario(t *testing.T, c *harness.Cluster, bench string, s scenario, duration time.Duration) measurements {
	m := newMeter(t, c)
	runBench(t, c, bench, s, warmUp)
	before := m.cpuTime()
	r := runBench(t, c, bench, s, duration)
	var used time.Duration
	var resident int64
	for i, after := range m.cpuTime() {
		used += after - before[i]
		resident += harness.Memory(c.Node(i+1).PID(), "VmHWM") >> 10 // peak resident memory
	}
	return measurements{
		float64(r.messages()) / r.Seconds,
		float64(used.Microseconds()) / float64(r.messages()),
		float64(resident) / 1024,
		r.ConfirmMs.P50,
		r.ConfirmMs.P99,
		r.EndToEndMs.P50,
	}
}

// benchResult holds the fields of `warren bench --json` that are used here.
type benchResult struct {
	Confirmed  uint64
	Consumed   uint64
	Seconds    float64
	ConfirmMs  struct{ P50, P99 float64 } `json:"confirm_ms"`
	EndToEndMs struct{ P50 float64 }      `json:"end_to_end_ms"`
}

// messages returns the number of consumed messages or, in a run without consumers, of confirmed ones.
func (r benchResult) messages() uint64 { return cmp.Or(r.Consumed, r.Confirmed) }

// runBench runs `warren bench`, which fails if a message is lost.
func runBench(t *testing.T, c *harness.Cluster, bench string, s scenario, duration time.Duration) (r benchResult) {
	t.Helper()
	args := append([]string{"bench", "--json", "--url", strings.Join(c.URLs(), ","), "--time", duration.String()}, strings.Fields(s.flags)...)
	cmd := exec.Command(bench, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("warren bench %s: %v\n%s%s", s.flags, err, out, &stderr)
	}
	if err := json.Unmarshal(out, &r); err != nil || r.messages() == 0 {
		t.Fatalf("warren bench %s moved no message: %v\n%s", s.flags, err, out)
	}
	return r
}

// medians returns the median of each measurement over all runs.
func (b *build) medians() (m measurements) {
	for i := range m {
		var values []float64
		for _, r := range b.runs {
			values = append(values, r[i])
		}
		slices.Sort(values)
		m[i] = (values[(len(values)-1)/2] + values[len(values)/2]) / 2
	}
	return m
}

// sideBySide formats the medians of two builds as a table.
func sideBySide(before, after *build) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 0, 3, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "\t%s\t%s\tratio\t\n", before.name, after.name)
	old, current := before.medians(), after.medians()
	for i, m := range metricColumns {
		fmt.Fprintf(w, "%s\t%.*f\t%.*f\t%.2f\t\n", m.name, m.decimals, old[i], m.decimals, current[i], current[i]/old[i])
	}
	w.Flush()
	return out.String()
}

// markdownRow formats a row of the table in docs/reference/benchmarks.md.
func markdownRow(s scenario, b *build) string {
	line := "| `" + s.name + "` | " + s.description + " |"
	for i, f := range b.medians() {
		line += fmt.Sprintf(" %.*f |", metricColumns[i].decimals, f)
	}
	return line + "\n"
}
