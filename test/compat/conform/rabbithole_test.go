package conform

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warren/test/harness"
)

const rabbitHoleModule = "github.com/michaelklishin/rabbit-hole/v2@v2.12.0"

// awaitLinksSource is a Go file that is added to rabbit-hole's tests. It waits until no link is still
// connecting.
const awaitLinksSource = `package rabbithole

import "time"

func awaitLinks() {
	c, _ := NewClient("http://127.0.0.1:15672", "guest", "guest")
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		var links []struct{ State string }
		req, _ := newGETRequest(c, "warren/links")
		settled := executeAndParseRequest(c, req, &links) == nil
		for _, l := range links {
			settled = settled && l.State != "starting"
		}
		if settled {
			return
		}
	}
}
`

// startClusterForLinks starts a cluster whose links may connect only to the cluster's own AMQP listeners. It
// rewrites the link URIs in rabbit-hole's tests to point at those listeners.
func startClusterForLinks(t *testing.T, dir string) *harness.Cluster {
	c := harness.New(t, 3)
	amqpAddrs := []string{c.Node(1).AMQP(), c.Node(2).AMQP(), c.Node(3).AMQP()}
	allowed := strings.Join(amqpAddrs, ",")
	config := filepath.Join(t.TempDir(), "warren.conf")
	if err := os.WriteFile(config, []byte("links.allowed_hosts = "+allowed), 0o600); err != nil {
		t.Fatal(err)
	}
	for i := range amqpAddrs {
		c.Node(i+1).Flags("--config", config)
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	if out, err := c.Node(2).Ctl("environment"); err != nil || !strings.Contains(out, "links.allowed_hosts = "+amqpAddrs[0]) {
		t.Fatalf("links are not limited to %s: %v\n%s", allowed, err, out)
	}
	for i, host := range []string{"127.0.0.1/", "localhost/", "example.com/", "128.0.0.1/", "128.0.0.7/", "server-name/", `server-name"`} {
		replaceInTree(t, dir, "amqp://"+host, "amqp://"+amqpAddrs[i%len(amqpAddrs)]+host[len(host)-1:])
	}
	return c
}

// copyRabbitHole downloads rabbit-hole, and returns the directory of a writable copy.
func copyRabbitHole(t *testing.T) string {
	download := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", rabbitHoleModule)
	download.Dir, download.Stderr = t.TempDir(), os.Stderr // outside of this module
	b, err := download.Output()
	var module struct{ Dir string }
	if err == nil {
		err = json.Unmarshal(b, &module)
	}
	if err != nil {
		t.Fatalf("download %s: %v", rabbitHoleModule, err)
	}
	dir := filepath.Join(t.TempDir(), "module")
	copyTree(t, module.Dir, dir)
	return dir
}

// TestClientSuitesBuild also fills the module cache, so that the suites can then run without a network.
func TestClientSuitesBuild(t *testing.T) {
	if !onWarren() || os.Getenv(harness.BinaryEnv) == "" {
		t.Skip("the suites need to start their own Warren clusters")
	}
	for _, dir := range []string{copyModule(t, amqp091Module), copyRabbitHole(t)} {
		err := goTestCommand(t, dir, "-c").Run()
		if err != nil {
			t.Errorf("build the tests in %s: %v", dir, err)
		}
	}
}

// TestRabbitHole runs the test suite of rabbit-hole, a client of RabbitMQ's HTTP API. Only the addresses and
// the 5 s sleeps for RabbitMQ's statistics are patched.
func TestRabbitHole(t *testing.T) {
	if !onWarren() || os.Getenv(harness.BinaryEnv) == "" {
		t.Skip("needs to start its own Warren cluster")
	}
	t.Parallel()
	dir := copyRabbitHole(t)
	if err := os.WriteFile(filepath.Join(dir, "await_test.go"), []byte(awaitLinksSource), 0o600); err != nil {
		t.Fatal(err)
	}
	n := startClusterForLinks(t, dir).Node(2)
	replaceInTree(t, dir, "http://127.0.0.1:15672", n.HTTP())
	replaceInTree(t, dir, "localhost:5672", n.AMQP())
	port := n.AMQP()[strings.LastIndex(n.AMQP(), ":")+1:]
	replaceInTree(t, dir, "BeEquivalentTo(5672)", "BeEquivalentTo("+port+")")
	replaceInTree(t, dir, "PortListener(5672)", "PortListener("+port+")")
	replaceInTree(t, dir, "5000 * time.Millisecond)", "50 * time.Millisecond); awaitLinks()")
	for _, args := range [][]string{
		{"add_vhost", "rabbit/hole"}, {"set_permissions", "-p", "rabbit/hole", "guest", ".*", ".*", ".*"},
		{"set_cluster_name", "rabbitmq@localhost"},
	} {
		ctl := exec.CommandContext(t.Context(), harness.Binary(t), append([]string{"ctl", "--data-dir", n.Dir()}, args...)...)
		if out, err := ctl.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-timeout", "10m", ".", "-v", "-ginkgo.noColor")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod", "GOWORK=off")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%s", regexp.MustCompile(`Ran \d+ of .*\n.*`).Find(out))
}
