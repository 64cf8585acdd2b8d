package management

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"warren/management/api"
	"warren/management/command"
	"warren/management/managementtest"
	"warren/management/resource"
)

func get(t *testing.T, n *managementtest.Node, path, clientAddr string) (int, string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), "GET", path, nil)
	r.RemoteAddr = clientAddr
	w := httptest.NewRecorder()
	NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

const localAddr, remoteAddr = "127.0.0.1:4000", "192.0.2.1:4000"

func TestLivenessAndReadiness(t *testing.T) {
	n := &managementtest.Node{NotReady: errors.New("group 3 has no leader")}
	if code, _ := get(t, n, "/healthz", remoteAddr); code != 200 {
		t.Errorf("/healthz = %d, want 200", code)
	}
	code, body := get(t, n, "/readyz", remoteAddr)
	if code != 503 || !strings.Contains(body, "group 3 has no leader") {
		t.Errorf("/readyz = %d %s, want 503 and the reason", code, body)
	}
	n.NotReady = nil
	if code, _ := get(t, n, "/readyz", remoteAddr); code != 200 {
		t.Errorf("/readyz when ready = %d, want 200", code)
	}
}

func TestStatusJSONRoundTrip(t *testing.T) {
	n := &managementtest.Node{Cluster: api.Status{
		Node: "node1", NodeID: "00000000000000a1", QueuesTotal: 7,
		Members: []api.Member{{ID: "00000000000000a1", Name: "node1", Address: "127.0.0.1:25672", Alive: true}},
		Groups:  []api.Group{{ID: 1, Leader: "00000000000000a1", Term: 4, Replicas: []string{"00000000000000a1"}}},
		Queues:  []api.Queue{{VHost: "/", Name: "q", Durable: true, Group: 1, Ready: 3, Unacked: -1}},
	}}
	code, body := get(t, n, "/api/warren/status", localAddr)
	if code != 200 {
		t.Fatalf("status = %d %s", code, body)
	}
	var got api.Status
	if err := json.Unmarshal([]byte(body), &got); err != nil {
		t.Fatal(err)
	}
	gotJSON, _ := json.Marshal(got)
	want, _ := json.Marshal(n.Cluster)
	if string(gotJSON) != string(want) {
		t.Errorf("got %s\nwant %s", gotJSON, want)
	}
}

func TestStatusQueueLimitAndLocalOnly(t *testing.T) {
	for _, tt := range []struct {
		path, clientAddr string
		code, maxQueues  int
	}{
		{"/api/warren/status", localAddr, 200, command.QueuesShown},
		{"/api/warren/status", "[::1]:9", 200, command.QueuesShown},
		{"/api/warren/status?queues=5", localAddr, 200, 5},
		{"/api/warren/status?queues=0", localAddr, 200, 0},
		{"/api/warren/status?queues=-1", localAddr, 400, -1},
		{"/api/warren/status?queues=100001", localAddr, 400, -1},
		{"/api/warren/status?queues=x", localAddr, 400, -1},
		{"/api/warren/status", remoteAddr, 403, -1},
	} {
		n := &managementtest.Node{LastMaxQueues: -1}
		code, _ := get(t, n, tt.path, tt.clientAddr)
		if code != tt.code || n.LastMaxQueues != tt.maxQueues {
			t.Errorf("%s from %s = %d asking for %d queues, want %d and %d", tt.path, tt.clientAddr, code, n.LastMaxQueues, tt.code, tt.maxQueues)
		}
	}
	if code, body := get(t, &managementtest.Node{Err: errors.New("no metadata yet")}, "/api/warren/status", localAddr); code != 503 || !strings.Contains(body, "no metadata yet") {
		t.Errorf("failed status = %d %s, want 503 and the reason", code, body)
	}
}

type nodeWithListeners struct {
	*managementtest.Node
	ports []api.Listener
}

func (n *nodeWithListeners) OwnFigures() api.NodeInfo { return api.NodeInfo{Listeners: n.ports} }

func TestMetricsWithDuplicateCertificates(t *testing.T) {
	certificates := []api.Certificate{{File: "ca.pem", Subject: "CN=ca", Ends: time.Unix(2000, 0)}, {File: "ca.pem", Subject: "CN=ca", Ends: time.Unix(1000, 0)}}
	n := &nodeWithListeners{&managementtest.Node{}, []api.Listener{
		{Protocol: "amqp/ssl", Address: "127.0.0.1", Port: 5671, Certificates: certificates}, {Protocol: "amqp/ssl", Address: "::1", Port: 5671, Certificates: certificates},
	}}
	source := newSource(n.Node)
	source.Metrics = n
	h := NewServer(source, "0.1.0", slog.New(slog.DiscardHandler)).handler
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", path, nil))
		const want = `warren_certificate_ends_timestamp_seconds{file="ca.pem",port="5671",protocol="amqp/ssl",subject="CN=ca"} 1000`
		if w.Code != 200 || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %.300s, want %s", path, w.Code, w.Body, want)
		}
	}
}

func TestMetricNamesAndValues(t *testing.T) {
	n := &managementtest.Node{Counts: api.Stats{
		Node: "node1", Cluster: "warren", ClusterID: "c1", Started: time.Now(),
		Connections: 3, Received: 10, DeliveredAutoAck: 1, DeliveredManualAck: 2, GotAutoAck: 3, GotManualAck: 4,
		QueueMessagesReady: 5, QueueMessagesUnacked: 6, ReceivedSizes: map[uint64]uint64{100: 7, 1000: 9}, ReceivedBytes: 5000,
		LogWriteTime:    1500 * time.Millisecond,
		Groups:          []api.GroupStats{{Group: 0, Term: 2, Leader: true}, {Group: 1, Term: 9, CommitIndex: 77, ComparedIndex: 3000}},
		StateMismatches: 2, PeerDetours: 4, PeerCarried: 7,
	}}
	code, body := get(t, n, "/metrics", remoteAddr)
	if code != 200 {
		t.Fatalf("/metrics = %d %s", code, body)
	}
	for _, want := range []string{
		`rabbitmq_identity_info{rabbitmq_cluster="warren",rabbitmq_cluster_permanent_id="c1",rabbitmq_endpoint="aggregated",rabbitmq_node="node1"} 1`,
		`rabbitmq_build_info{`,
		"\nrabbitmq_connections 3\n",
		`rabbitmq_global_messages_received_total{protocol="amqp091"} 10`,
		`rabbitmq_global_messages_delivered_total{protocol="amqp091",queue_type="rabbit_quorum_queue"} 10`,
		"\nrabbitmq_queue_messages 11\n",
		`rabbitmq_message_size_bytes_bucket{protocol="amqp091",le="1000"} 9`,
		`rabbitmq_message_size_bytes_bucket{protocol="amqp091",le="+Inf"} 10`,
		`rabbitmq_message_size_bytes_sum{protocol="amqp091"} 5000`,
		"\nwarren_log_write_seconds_total 1.5\n",
		`rabbitmq_raft_term{group="1"} 9`,
		`warren_memory_bytes{owner="log_cache"} `,
		`rabbitmq_raft_commit_index{group="1"} 77`,
		`warren_raft_leader{group="0"} 1`,
		`warren_state_compared_index{group="1"} 3000`,
		"\nwarren_state_hash_mismatches_total 2\n",
		"\nwarren_peer_connections_detoured 4\n",
		"\nwarren_peer_connections_carried 7\n",
		"\nprocess_open_fds ",
		"\nrabbitmq_process_resident_memory_bytes ",
		"\nrabbitmq_process_max_fds ",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("/metrics lacks %q", want)
		}
	}
}

func TestMetricDefinitions(t *testing.T) {
	seen := map[string]bool{}
	for _, m := range nodeMetrics {
		if m.help == "" || m.value == nil || seen[m.name] {
			t.Errorf("%s: help %q, seen before %v", m.name, m.help, seen[m.name])
		}
		if total := strings.HasSuffix(m.name, "_total"); total != (m.kind == counter) {
			t.Errorf("%s: name must end in _total if and only if it is a counter", m.name)
		}
		seen[m.name] = true
	}
}

func TestServerStopsOnContextCancel(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- NewServer(newSource(&managementtest.Node{}), "0.1.0", slog.New(slog.DiscardHandler)).Run(ctx, plainPort{ln})
	}()
	resp, err := http.Get("http://" + ln.Addr().String() + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Run = %v, want nil", err)
	}
	if c, err := net.Dial("tcp", ln.Addr().String()); err == nil {
		c.Close()
		t.Error("the address still accepts after Run has returned")
	}
}

func TestMetricsPortRoutes(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	serveErr := make(chan error)
	n := &managementtest.Node{NotReady: errors.New("group 3 has no leader")}
	go func() {
		serveErr <- RunMetrics(ctx, plainPort{ln}, newSource(n), "0.1.0", slog.New(slog.DiscardHandler))
	}()
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 503, "/metrics": 200, "/": 404, "/api/overview": 404} {
		resp, err := http.Get("http://" + ln.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s = %d, want %d", path, resp.StatusCode, want)
		}
	}
	cancel()
	if err := <-serveErr; err != nil {
		t.Error(err)
	}
}

// plainPort is a port without TLS.
type plainPort struct{ net.Listener }

func (plainPort) Secure(ln net.Listener) net.Listener { return ln }

func (plainPort) HTTPOptions() api.HTTPPort { return api.HTTPPort{} }

func newSource(n *managementtest.Node) Source {
	return Source{
		Commands: *n.Commands(), Metadata: n, Logins: n, Backups: n, Metrics: n, ControlSecret: n.ControlSecret, LastBackup: &LastBackup{},
		API: resource.Node{
			Clients: n, Moves: n, Explainer: n, Status: n, History: n, Queues: n, Messages: n, Links: &n.Links, Streams: &n.Streams,
			Environment: n.Environment, Labels: n.Environment, Restrictions: n.Restrictions, Note: n.Note, Refusals: n.Refusals,
		},
	}
}
