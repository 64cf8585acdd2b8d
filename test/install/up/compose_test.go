package up

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"warren/test/harness"
)

// composeFile holds the parts of deploy/compose.yaml that are needed to run the nodes.
type composeFile struct {
	Services map[string]struct {
		Image, Hostname string
		Environment     map[string]string
		Ports, Volumes  []string
	}
}

// startComposeNodes runs the nodes of deploy/compose.yaml as local processes, with distinct ports instead of
// distinct addresses, and returns the URLs of their HTTP and metrics ports.
func startComposeNodes(t *testing.T) (httpURLs, metricsURLs []string) {
	b, err := os.ReadFile("../../../deploy/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var file composeFile
	if err := yaml.Unmarshal(b, &file); err != nil {
		t.Fatal(err)
	}
	for _, s := range file.Services {
		for _, v := range s.Volumes {
			if path, _, _ := strings.Cut(v, ":"); strings.HasPrefix(path, "./") {
				if _, err := os.Stat(filepath.Join("../../../deploy", path)); err != nil {
					t.Error(err)
				}
			}
		}
	}
	base := harness.BasePort(t, 3)
	address := func(service string, port int) string { // service is warren1, warren2 or warren3
		return fmt.Sprintf("127.0.0.1:%d", base+port+int(service[len(service)-1]-'1'))
	}
	clusterAddrPattern := regexp.MustCompile(`(warren\d):25672`)
	defaultedVarPattern := regexp.MustCompile(`\$\{\w+:-(\w*)\}`)
	requiredVarPattern := regexp.MustCompile(`\$\{\w+:\?[^}]*\}`)
	for _, name := range slices.Sorted(maps.Keys(file.Services)) {
		s := file.Services[name]
		if !strings.HasPrefix(s.Image, "warren:") {
			continue
		}
		cmd := exec.Command(harness.Binary(t), "server") // the image's default command
		cmd.Env = append(os.Environ(), "WARREN_DATA_DIR="+t.TempDir(), "WARREN_NAME="+s.Hostname,
			"WARREN_AMQP_LISTEN="+address(name, 0), "WARREN_HTTP_LISTEN="+address(name, 10000), "WARREN_METRICS_LISTEN="+address(name, 10020), "WARREN_CLUSTER_LISTEN="+address(name, 20000))
		for key, value := range s.Environment {
			value = requiredVarPattern.ReplaceAllString(defaultedVarPattern.ReplaceAllString(value, "$1"), "a value from the file .env")
			value = clusterAddrPattern.ReplaceAllStringFunc(value, func(a string) string { return address(strings.TrimSuffix(a, ":25672"), 20000) })
			cmd.Env = append(cmd.Env, key+"="+value)
		}
		var log syncBuffer
		cmd.Stdout, cmd.Stderr = &log, &log
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
			if t.Failed() {
				t.Logf("%s:\n%s", name, &log)
			}
		})
		httpURLs = append(httpURLs, "http://"+address(name, 10000))
		metricsURLs = append(metricsURLs, "http://"+address(name, 10020))
	}
	return httpURLs, metricsURLs
}

func get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	r, err := http.Get(url)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, err.Error()
	}
	return r.StatusCode, string(b)
}

// setQuota gives the default vhost a quota, without which a node exports no metrics of quotas.
func setQuota(t *testing.T, url string) {
	t.Helper()
	request, err := http.NewRequest(http.MethodPut, url+"/api/vhost-limits/%2F/max-bytes", strings.NewReader(`{"value": 1000000000}`))
	if err != nil {
		t.Fatal(err)
	}
	request.SetBasicAuth("guest", "guest")
	request.Header.Set("Content-Type", "application/json")

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusNoContent {
		t.Fatalf("setting a quota: %s", response.Status)
	}
}

// dashboardMetrics lists the metrics used by RabbitMQ's Overview and Raft dashboards for Grafana.
const dashboardMetrics = `
rabbitmq_identity_info rabbitmq_build_info rabbitmq_queues rabbitmq_connections rabbitmq_channels rabbitmq_consumers rabbitmq_channel_consumers
rabbitmq_connections_opened_total rabbitmq_connections_closed_total rabbitmq_channels_opened_total rabbitmq_channels_closed_total
rabbitmq_queues_declared_total rabbitmq_queues_created_total rabbitmq_queues_deleted_total rabbitmq_queue_messages_ready rabbitmq_queue_messages_unacked
rabbitmq_channel_messages_published_total rabbitmq_channel_messages_redelivered_total rabbitmq_channel_messages_delivered_total
rabbitmq_channel_messages_delivered_ack_total rabbitmq_channel_get_total rabbitmq_channel_get_ack_total rabbitmq_channel_get_empty_total
rabbitmq_global_messages_received_total rabbitmq_global_messages_received_confirm_total rabbitmq_global_messages_confirmed_total
rabbitmq_global_messages_routed_total rabbitmq_global_messages_unroutable_dropped_total rabbitmq_global_messages_unroutable_returned_total
rabbitmq_global_messages_delivered_total rabbitmq_global_messages_delivered_consume_auto_ack_total rabbitmq_global_messages_delivered_consume_manual_ack_total
rabbitmq_global_messages_delivered_get_auto_ack_total rabbitmq_global_messages_delivered_get_manual_ack_total rabbitmq_global_messages_get_empty_total
rabbitmq_global_messages_redelivered_total rabbitmq_global_messages_acknowledged_total rabbitmq_global_publishers rabbitmq_global_consumers
rabbitmq_message_size_bytes_bucket rabbitmq_message_size_bytes_sum rabbitmq_message_size_bytes_count
rabbitmq_process_resident_memory_bytes rabbitmq_process_open_fds rabbitmq_process_max_fds rabbitmq_resident_memory_limit_bytes
rabbitmq_disk_space_available_bytes rabbitmq_disk_space_available_limit_bytes erlang_uptime_seconds
rabbitmq_raft_term rabbitmq_raft_commit_index rabbitmq_raft_last_written_index rabbitmq_raft_snapshot_index rabbitmq_raft_commit_latency_seconds`

// featureMetricPattern matches the metrics that the cluster lacks, because it has no links, and is no standby.
var featureMetricPattern = regexp.MustCompile(`^warren_(link|standby)_`)

func TestComposeClusterExportsDashboardMetrics(t *testing.T) {
	httpURLs, metricsURLs := startComposeNodes(t)
	if len(httpURLs) != 3 {
		t.Fatalf("got %d nodes, want 3", len(httpURLs))
	}
	for _, url := range httpURLs {
		harness.Await(t, url+" to be ready", func() bool { code, _ := get(t, url+"/readyz"); return code == http.StatusOK }, nil)
	}
	setQuota(t, httpURLs[0])
	_, metrics := get(t, metricsURLs[0]+"/metrics")
	if groups := strings.Count(metrics, "\nwarren_raft_leader{"); groups != 7 { // the metadata group, plus two queue groups per node
		t.Errorf("node has replicas of %d groups, want 7", groups)
	}
	_, queueMetrics := get(t, metricsURLs[0]+"/metrics/detailed?family=queue_backlog_metrics&family=queue_coarse_metrics&family=queue_consumer_count")
	reference, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	referenced := dashboardMetrics
	for _, file := range []string{"../../../deploy/prometheus/warren.rules.yml", "../../../deploy/grafana/warren.json"} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		referenced += string(b)
	}
	names := regexp.MustCompile(`\b(?:warren|rabbitmq|erlang|process|go)_[a-z0-9_]+\b`).FindAllString(referenced, -1)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if name == "warren_certificate_ends_timestamp_seconds" { // exported only with TLS
			continue
		}
		if featureMetricPattern.MatchString(name) && bytes.Contains(reference, []byte("`"+name+"`")) {
			continue
		}
		if strings.Contains(queueMetrics, "# TYPE "+name+" ") { // queue metrics have no series without queues
			continue
		}
		if !strings.Contains(metrics, "\n"+name+" ") && !strings.Contains(metrics, "\n"+name+"{") {
			t.Errorf("a node has no metric %s", name)
		}
	}
}
