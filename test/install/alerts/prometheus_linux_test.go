package alerts

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"warren/internal/testwait"
	"warren/test/harness"
	"warren/test/harness/client"
)

var (
	durationPattern = regexp.MustCompile(`\b\d+[smh]\b`)
	secondsPattern  = regexp.MustCompile(`\b\d+ \* (60|3600)\b`)
)

type object = map[string]any

// prometheus is a Prometheus server whose configured times are shortened.
type prometheus struct {
	t      *testing.T
	speed  time.Duration // the divisor of all times
	dir    string
	api    client.API
	rules  []string // the contents of each rule file
	config struct {
		Global    object
		RuleFiles []string `yaml:"rule_files"`
		Jobs      []object `yaml:"scrape_configs"`
	}
}

// target is an entry of Prometheus's file-based discovery.
type target struct {
	Targets []string
	Labels  object
}

// newPrometheus returns a server with the shipped configuration, without starting it.
func newPrometheus(t *testing.T) *prometheus {
	needs(t, "prometheus")
	speed, err := strconv.Atoi(cmp.Or(os.Getenv("SPEED"), "20"))
	must(t, err)
	p := &prometheus{t: t, speed: time.Duration(speed), dir: t.TempDir(), rules: []string{read(t, rulesFile)}}
	must(t, yaml.Unmarshal([]byte(read(t, root+"deploy/prometheus/prometheus.yml")), &p.config))
	return p
}

func needs(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skipf("%s is not installed", program)
	}
}

func marshal(t *testing.T, value any) string {
	t.Helper()
	b, err := yaml.Marshal(value)
	must(t, err)
	return string(b)
}

// shorten divides the durations in a text, and the numbers of seconds that are written as products.
func (p *prometheus) shorten(text string) string {
	text = secondsPattern.ReplaceAllString(text, fmt.Sprintf("$0 / %d", p.speed))
	return durationPattern.ReplaceAllStringFunc(text, func(s string) string {
		d, err := time.ParseDuration(s)
		must(p.t, err)
		return fmt.Sprintf("%dms", (d / p.speed).Milliseconds())
	})
}

// write replaces a file atomically, because the server may be reading it.
func (p *prometheus) write(name, text string) {
	path := filepath.Join(p.dir, name)
	must(p.t, os.WriteFile(path+".new", []byte(text), 0o600))
	must(p.t, os.Rename(path+".new", path))
}

// discover sets the targets of all jobs.
func (p *prometheus) discover(targets ...target) { p.write("targets.yml", marshal(p.t, targets)) }

func (p *prometheus) writeConfig() {
	p.config.RuleFiles = []string{"*.rules.yml"}
	for i, rules := range p.rules {
		p.write(fmt.Sprintf("%d.rules.yml", i), p.shorten(rules))
	}
	for _, job := range p.config.Jobs {
		delete(job, "static_configs")
		job["file_sd_configs"] = []object{{"files": []string{"targets.yml"}}}
	}
	p.write("prometheus.yml", p.shorten(marshal(p.t, p.config)))
}

// start runs the server until the test ends, and waits until all jobs have scraped the targets.
func (p *prometheus) start(targets ...target) {
	p.t.Helper()
	p.discover(targets...)
	p.writeConfig()
	address := harness.FreeAddress(p.t)
	p.api.URL = "http://" + address
	var log strings.Builder
	server := exec.CommandContext(p.t.Context(), "prometheus", "--config.file", filepath.Join(p.dir, "prometheus.yml"),
		"--storage.tsdb.path", filepath.Join(p.dir, "data"), "--query.lookback-delta", p.shorten("5m"),
		"--web.listen-address", address, "--web.enable-lifecycle", "--log.level", "warn")
	server.Stderr = &log
	runtime.LockOSThread() // Linux sends the signal when this thread ends, so no other test may use it
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(p.t, server.Start())
	p.t.Cleanup(func() {
		_ = server.Wait() // the end of the test has killed it
		ruleFailed := regexp.MustCompile("Evaluating rule failed|Expanding alert template failed").MatchString(log.String())
		if ruleFailed || p.t.Failed() {
			p.t.Errorf("log of Prometheus:\n%s", &log)
		}
	})
	harness.Await(p.t, "Prometheus is ready", func() bool {
		r, err := p.api.Try(p.t.Context(), http.MethodGet, "/-/ready", nil)
		return err == nil && r.StatusCode == http.StatusOK
	}, nil)
	p.await(fmt.Sprintf("count(sum_over_time(up[1h]) >= 2) == %d", len(targets)*len(p.config.Jobs)))
}

func (p *prometheus) reload() {
	p.writeConfig()
	p.api.Must(p.t, http.MethodPost, "/-/reload", nil)
}

// query returns the series that an expression yields now.
func (p *prometheus) query(expression string) []json.RawMessage {
	p.t.Helper()
	var response struct {
		Data struct{ Result []json.RawMessage }
	}
	p.api.Decode(p.t, http.StatusOK, http.MethodGet, "/api/v1/query?query="+url.QueryEscape(expression), nil, &response)
	return response.Data.Result
}

// await waits until an expression yields a series.
func (p *prometheus) await(expression string) {
	p.t.Helper()
	poller := testwait.Poller{Interval: 15 * time.Second / p.speed, Timeout: harness.WaitTimeout + time.Hour/p.speed}
	if !poller.Poll(func() bool { return len(p.query(expression)) > 0 }) {
		p.t.Fatalf("timed out waiting for %s; the alerts are %s", expression, p.query("ALERTS"))
	}
}

// wantNone fails the test if an expression yields a series.
func (p *prometheus) wantNone(expression string) {
	p.t.Helper()
	if series := p.query(expression); len(series) > 0 {
		p.t.Fatalf("%s yields %s, want nothing", expression, series)
	}
}
