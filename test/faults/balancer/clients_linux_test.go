package balancer

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/test/harness"
)

// webClient connects for each request. It is the last client to start.
const webClient = "web"

func python() string { return cmp.Or(os.Getenv("PYTHON"), "python3") }

// record is what one client has reported.
type record struct {
	servedAt    time.Time
	longestWait time.Duration
	errors      []string
}

// clients is a running clients.py.
type clients struct {
	input io.Writer

	mu      sync.Mutex
	records map[string]record
}

func startClients(t *testing.T, host, authorityFile string) *clients {
	cmd := exec.CommandContext(t.Context(), python(), "-B", "-W", "ignore", "clients.py", host, authorityFile)
	cmd.Stderr = t.Output()
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	start(t, cmd)
	c := &clients{input: input, records: map[string]record{}}
	go func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			c.add(lines.Text())
		}
	}()
	harness.Await(t, "the clients have started", func() bool { return !c.snapshot()[webClient].servedAt.IsZero() }, c.describe)
	return c
}

func (c *clients) add(line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name, event, _ := strings.Cut(line, " ")
	r := c.records[name]
	switch event {
	case "started":
	case "served":
		r.longestWait = max(r.longestWait, time.Since(r.servedAt))
		r.servedAt = time.Now()
	default:
		r.errors = append(r.errors, event)
	}
	c.records[name] = r
}

func (c *clients) snapshot() map[string]record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.records)
}

func (c *clients) describe() string { return fmt.Sprint(c.snapshot()) }

// measureWaits gives all clients work for a period. It returns once each has been served after that period, or has
// waited for twice the allowed time.
func (c *clients) measureWaits(t *testing.T, period time.Duration) map[string]record {
	begin := time.Now()
	c.mu.Lock()
	for name, r := range c.records {
		c.records[name] = record{servedAt: begin, errors: r.errors}
	}
	c.mu.Unlock()
	_, err := fmt.Fprintln(c.input)
	must(t, err)
	harness.Await(t, "the end of the measurement", func() bool {
		for _, r := range c.snapshot() {
			if r.servedAt.Sub(begin) < period && time.Since(r.servedAt) < 2*waitMax {
				return false
			}
		}
		return true
	}, c.describe)
	records := c.snapshot()
	for name, r := range records {
		r.longestWait = max(r.longestWait, time.Since(r.servedAt))
		records[name] = r
	}
	return records
}
