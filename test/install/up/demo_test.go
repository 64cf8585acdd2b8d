package up

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"warren/test/harness"
)

// getJSON decodes the response to a GET request, and reports whether it succeeded.
func getJSON(base int, path string, result any) bool {
	resp, err := http.Get(fmt.Sprintf("http://guest:guest@127.0.0.1:%d/api/%s", base+10000, path))
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK && json.NewDecoder(resp.Body).Decode(result) == nil
}

func demoClients(base int) map[string]string {
	var connections []struct {
		Name string `json:"user_provided_name"`
		Node string
	}
	nodes := map[string]string{}
	if getJSON(base, "vhosts/demo/connections", &connections) {
		for _, c := range connections {
			nodes[c.Name] = c.Node
		}
	}
	return nodes
}

func TestDemoDeadLettersAndNodeCrash(t *testing.T) {
	base := harness.BasePort(t, 3)
	out := startUp(t, "--demo", "--base-port", fmt.Sprint(base))
	address := fmt.Sprintf("http://127.0.0.1:%d/#/?vhost=demo\n", base+10000)
	harness.Await(t, "the address is printed", func() bool { return strings.Contains(out.String(), address) }, out.String)

	for queue, reason := range map[string]string{"payments": "rejected", "sms": "expired"} {
		var listed []byte
		harness.Await(t, "a dead letter from "+queue+" is "+reason, func() bool {
			var raw json.RawMessage
			getJSON(base, "warren/queues/demo/dead-letters/messages", &raw)
			listed = raw
			return regexp.MustCompile(`\{[^{}]*"queue":"` + queue + `"[^{}]*"reason":"` + reason + `"`).Match(raw)
		}, func() string { return string(listed) })
	}
	var queues []any
	if !getJSON(base, "queues/%2F", &queues) || len(queues) > 0 {
		t.Errorf("the default vhost has the queues %v, want none", queues)
	}

	before := demoClients(base)
	if before["mailer"] != "node3" {
		t.Fatalf("client nodes = %v, want mailer on node3", before)
	}
	pid, _ := strconv.Atoi(regexp.MustCompile(`node3 +amqp\S+ +http\S+ +(\d+)`).FindStringSubmatch(out.String())[1])
	if p, err := os.FindProcess(pid); err != nil || p.Kill() != nil {
		t.Fatalf("kill node3: %v", err)
	}
	harness.Await(t, "all clients have reconnected", func() bool {
		after := demoClients(base)
		return len(after) == len(before) && after["mailer"] != "node3"
	}, func() string { return fmt.Sprint(demoClients(base)) })
}

func TestDemoReusesOnlyItsOwnVHost(t *testing.T) {
	dir := t.TempDir()
	flags := []string{"--demo", "--nodes", "1", "--data-dir", dir, "--base-port", fmt.Sprint(harness.BasePort(t, 1))}
	t.Run("first run", func(t *testing.T) { startUp(t, flags...) })
	t.Run("second run", func(t *testing.T) {
		startUp(t, flags...)
		for _, verb := range []string{"delete_vhost", "add_vhost"} {
			if out, err := exec.Command(harness.Binary(t), "ctl", "--data-dir", dir, verb, "demo").CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", verb, err, out)
			}
		}
	})
	out, err := exec.CommandContext(t.Context(), harness.Binary(t), append([]string{"up"}, flags...)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), `the vhost "demo" exists and was not created by --demo`) {
		t.Errorf("up ended with %v, want a refusal:\n%s", err, out)
	}
}
