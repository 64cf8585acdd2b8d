package conform

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warren/test/harness"
)

// findRabbitmqadmin returns the path of the Python rabbitmqadmin script.
func findRabbitmqadmin(t *testing.T) string {
	t.Helper()
	path, err := exec.LookPath("rabbitmqadmin")
	if err != nil {
		t.Skip("rabbitmqadmin is not installed; on Debian, ./test.sh conform provides it")
	}
	script, err := os.ReadFile(path)
	firstLine, _, _ := bytes.Cut(script, []byte("\n"))
	if err != nil || !bytes.Contains(firstLine, []byte("python")) {
		t.Skipf("%s is not the Python script", path)
	}
	return path
}

func TestRabbitmqadminCommands(t *testing.T) {
	if !onWarren() || os.Getenv(harness.BinaryEnv) == "" {
		t.Skip("needs to start its own Warren cluster")
	}
	t.Parallel()
	script := findRabbitmqadmin(t)
	host := strings.TrimPrefix(harness.Start(t, 3).Node(3).HTTP(), "http://")
	port := host[strings.LastIndex(host, ":")+1:]
	file := filepath.Join(t.TempDir(), "definitions.json")
	for _, tt := range []struct{ line, want string }{
		{"declare vhost name=v", "vhost declared"},
		{"declare user name=bob password=x tags=monitoring", "user declared"},
		{"declare permission vhost=v user=bob configure=.* write=.* read=.*", "permission declared"},
		{"-V v declare queue name=q queue_type=quorum durable=true", "queue declared"},
		{"-V v declare exchange name=x type=topic", "exchange declared"},
		{"-V v declare binding source=x destination=q routing_key=a.#", "binding declared"},
		{`-V v declare policy name=p pattern=^q definition={"max-length":10} apply-to=queues`, "policy declared"},
		{`-V v declare operator_policy name=o pattern=^q definition={"max-length":20} apply-to=queues`, "operator_policy declared"},
		{`-V v declare parameter component=vhost-limits name=limits value={"max-queues":90}`, "parameter declared"},
		{"declare vhost_limit vhost=v name=max-queues value=100", "vhost_limit declared"},
		{"-V v publish exchange=x routing_key=a.b payload=hello", "Message published"},
		{"-V v publish exchange=x routing_key=b payload=hello", "NOT routed"},
		{"-V v get queue=q ackmode=ack_requeue_true", "hello"},
		{"-V v purge queue name=q", "queue purged"},
		{"show overview", "4.3"},
		{"list vhosts", "v"}, {"list users", "bob"}, {"list permissions", "bob"}, {"-f tsv -V v list queues name messages", "q\t0"},
		{"-V v list exchanges name type", "topic"}, {"-V v list bindings", "a.#"}, {"list policies", "max-length"},
		{"list operator_policies", "max-length"}, {"list parameters", "vhost-limits"}, {"list vhost_limits", "100"},
		{"list connections", "No items"}, {"list channels", "No items"}, {"list consumers", "No items"}, {"-d 2 list nodes", "node3"},
		{"export " + file, "Exported definitions"}, {"import " + file, "Uploaded definitions"},
		{"-V v delete binding source=x destination=q destination_type=queue properties_key=a.%23", "binding deleted"},
		{"-V v delete policy name=p", "policy deleted"}, {"-V v delete operator_policy name=o", "operator_policy deleted"},
		{"-V v delete exchange name=x", "exchange deleted"}, {"-V v delete queue name=q", "queue deleted"},
		{"delete vhost_limit vhost=v name=max-queues", "vhost_limit deleted"}, {"delete permission vhost=v user=bob", "permission deleted"},
		{"delete user name=bob", "user deleted"}, {"delete vhost name=v", "vhost deleted"},
	} {
		cmd := exec.CommandContext(t.Context(), "python3", append([]string{script, "-H", "127.0.0.1", "-P", port}, strings.Fields(tt.line)...)...)
		if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte(tt.want)) {
			t.Errorf("rabbitmqadmin %s: %v\n%s\nwant %q", tt.line, err, out, tt.want)
		}
	}
}
