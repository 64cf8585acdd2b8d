package conform

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/test/harness"
)

const amqp091Module = "github.com/rabbitmq/amqp091-go"

// allowedFailures lists the amqp091-go tests that may be skipped or fail, with the reason.
var allowedFailures = map[string]string{
	"TestPlaintextDialTLS": "skips itself unless its address has RabbitMQ's default port",
}

// nonRecoveryGroup names the group of amqp091-go tests that do not test recovery.
const nonRecoveryGroup = "all but recovery"

// amqp091LogBytes limits the output shown for a failed test.
const amqp091LogBytes = 4 << 10

// TestAMQP091GoIntegration runs the client library's own tests against node 2 of a cluster. Only the
// management port and the broker's name are patched. The recovery tests mostly wait, so they run in two
// parallel groups, each with its own cluster.
//
// The recovery tests run on one CPU to avoid a race in the library. Channel.call reads its response channel
// only after sending the request, and recovery may have replaced the channel by then. A refused call can then
// hang, or consume the response to the recovery's channel.open.
func TestAMQP091GoIntegration(t *testing.T) {
	longtest.Require(t, "compiles the tests of another module, and starts real processes")
	if !onWarren() || os.Getenv(harness.BinaryEnv) == "" {
		t.Skip("needs to start its own Warren cluster")
	}
	dir := copyModule(t, amqp091Module)
	// The unit tests do not use the broker, and some of them fail on a busy machine.
	unitTests := listTests(t, dir, "-tags=")
	groups := map[string][]string{}
	for _, test := range listTests(t, dir) {
		group := nonRecoveryGroup
		switch {
		case slices.Contains(unitTests, test):
			continue
		case strings.HasPrefix(test, "TestConnectionRecovery") && len(groups["recovery"]) <= len(groups["more recovery"]):
			group = "recovery"
		case strings.HasPrefix(test, "TestConnectionRecovery"):
			group = "more recovery"
		}
		groups[group] = append(groups[group], test)
	}
	for group, tests := range groups {
		t.Run(group, func(t *testing.T) {
			t.Parallel()
			args := []string(nil)
			if group != nonRecoveryGroup {
				args = append(args, "-cpu", "1")
			}
			runIntegrationTests(t, tests, args...)
		})
	}
}

// listTests returns the names of the tests and examples of the copied module in dir.
func listTests(t *testing.T, dir string, args ...string) []string {
	t.Helper()
	out, err := goTestCommand(t, dir, append(args, "-list", ".")...).Output()
	if err != nil {
		t.Fatalf("list the tests of %s: %v\n%s", amqp091Module, err, out)
	}
	return slices.DeleteFunc(strings.Split(string(out), "\n"), func(line string) bool {
		return !strings.HasPrefix(line, "Test") && !strings.HasPrefix(line, "Example")
	})
}

// goTestCommand returns a `go test` command for the copied module in dir.
func goTestCommand(t *testing.T, dir string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"test", "-tags", "integration", "-count=1", "-timeout", "15m"}, append(args, ".")...)...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod", "GOWORK=off")
	return cmd
}

func runIntegrationTests(t *testing.T, tests []string, args ...string) {
	t.Helper()
	c := harness.Start(t, 3)
	dir := copyModule(t, amqp091Module)
	api := strings.TrimPrefix(c.Node(2).HTTP(), "http://")
	_, port, err := net.SplitHostPort(api)
	if err != nil {
		t.Fatal(err)
	}
	replaceInTree(t, dir, "localhost:15672", api)
	replaceInTree(t, dir, `"15672"`, `"`+port+`"`)
	replaceInTree(t, dir, `== "RabbitMQ"`, `== "Warren"`) // otherwise three tests do nothing and leak their connections

	ctl := filepath.Join(t.TempDir(), "rabbitmqctl") // under this name the binary acts as rabbitmqctl
	if err := os.Symlink(harness.Binary(t), ctl); err != nil {
		t.Fatal(err)
	}
	cmd := goTestCommand(t, dir, append(args, "-json", "-run", "^("+strings.Join(tests, "|")+")$")...)
	cmd.Env = append(cmd.Env, "AMQP_URL=amqp://guest:guest@"+c.Node(2).AMQP()+"/",
		"RABBITMQ_RABBITMQCTL_PATH="+ctl, "WARREN_DATA_DIR="+c.Node(2).Dir())
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	results := readResults(t, out)
	err = cmd.Wait()
	if results.passed == 0 {
		t.Fatalf("no test of %s passed (%v):\n%s", amqp091Module, err, results.output(""))
	}
	for _, test := range tests {
		if results.outcome[test] == "" && strings.HasPrefix(test, "Test") {
			t.Errorf("%s did not run", test)
		}
	}
	results.check(t)
}

// outcomeUnfinished is the outcome of a test that hung or crashed the process.
const outcomeUnfinished = "did not end"

// testResults are the outcomes of a run of `go test -json`.
type testResults struct {
	outcome map[string]string // by test or subtest: pass, fail, skip or outcomeUnfinished
	log     map[string]*strings.Builder
	seconds map[string]float64 // by test
	passed  int
}

func readResults(t *testing.T, r io.Reader) *testResults {
	t.Helper()
	res := &testResults{outcome: map[string]string{}, log: map[string]*strings.Builder{}, seconds: map[string]float64{}}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var e struct {
			Action, Test, Output string
			Elapsed              float64
		}
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			e.Action, e.Output = "output", lines.Text()+"\n" // plain output of the go command
		}
		switch e.Action {
		case "output", "build-output":
			if res.log[e.Test] == nil {
				res.log[e.Test] = &strings.Builder{}
			}
			res.log[e.Test].WriteString(e.Output)
		case "run":
			res.outcome[e.Test] = outcomeUnfinished
		case "pass", "fail", "skip":
			res.outcome[e.Test], res.seconds[e.Test] = e.Action, e.Elapsed
			if e.Test != "" && e.Action == "pass" {
				res.passed++
			}
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return res
}

func (r *testResults) output(test string) string {
	b := r.log[test]
	if b == nil {
		return ""
	}
	s := b.String()
	if len(s) > amqp091LogBytes {
		s = "...\n" + s[len(s)-amqp091LogBytes:]
	}
	return s
}

// check fails t unless all tests outside allowedFailures passed, and logs the counts.
func (r *testResults) check(t *testing.T) {
	t.Helper()
	allowedCount := 0
	failed := false
	for _, test := range slices.Sorted(maps.Keys(r.outcome)) {
		outcome := r.outcome[test]
		if test == "" || outcome == "pass" {
			continue
		}
		topLevelTest, _, _ := strings.Cut(test, "/")
		if reason, ok := allowedFailures[topLevelTest]; ok {
			t.Logf("%s: %s, allowed because it %s", test, outcome, reason)
			allowedCount++
			continue
		}
		failed = true
		t.Errorf("%s: %s\n%s", test, outcome, r.output(test))
	}
	if r.outcome[""] != "pass" && !failed && allowedCount == 0 {
		t.Errorf("the run as a whole did not pass:\n%s", r.output(""))
	}
	t.Logf("%d tests of %s passed, %d were allowed to fail or skip", r.passed, amqp091Module, allowedCount)
	r.logSlowest(t)
}

// slowestLogged is the number of slowest tests that are logged.
const slowestLogged = 5

func (r *testResults) logSlowest(t *testing.T) {
	t.Helper()
	tests := slices.SortedFunc(maps.Keys(r.seconds), func(a, b string) int { return cmp.Compare(r.seconds[b], r.seconds[a]) })
	for _, test := range tests[:min(len(tests), slowestLogged+1)] {
		if test != "" {
			t.Logf("%6.1f s %s", r.seconds[test], test)
		}
	}
}

// copyModule copies a module out of the read-only module cache.
func copyModule(t *testing.T, module string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", module)
	cmd.Stderr = os.Stderr
	b, err := cmd.Output()
	if err != nil {
		t.Fatalf("find %s: %v", module, err)
	}
	to := filepath.Join(t.TempDir(), "module")
	copyTree(t, strings.TrimSpace(string(b)), to)
	return to
}

// copyTree makes a writable copy of a read-only directory.
func copyTree(t *testing.T, from, to string) {
	t.Helper()
	err := filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.MkdirAll(filepath.Join(to, rel), 0o755)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, rel), content, 0o644)
	})
	if err != nil {
		t.Fatalf("copy %s: %v", from, err)
	}
}

// replaceInTree replaces old in the Go files under dir. It fails if there is no match.
func replaceInTree(t *testing.T, dir, old, with string) {
	t.Helper()
	found := 0
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(content), old) {
			return err
		}
		found++
		return os.WriteFile(path, []byte(strings.ReplaceAll(string(content), old, with)), 0o644)
	})
	if err != nil {
		t.Fatal(err)
	}
	if found == 0 {
		t.Fatalf("%q is not in %s any more", old, amqp091Module)
	}
}
