package ctl

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warren/management/api"
	"warren/management/client/clienttest"
	"warren/test/harness"
)

// startFakeNode starts a fake node that returns fixed rows for each command in rows and rejects the
// others. It returns the directory with its control file.
func startFakeNode(t *testing.T, rows map[string][]api.Row) (dir string) {
	srv := httptest.NewServer(clienttest.WithIdentity(func(w http.ResponseWriter, r *http.Request) {
		var req api.Request
		if json.NewDecoder(r.Body).Decode(&req) != nil && r.URL.Path == api.ControlPath {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		if rows[req.Verb] == nil && r.URL.Path == api.ControlPath {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(api.Reply{Rows: rows[req.Verb]})
	}))
	t.Cleanup(srv.Close)
	dir = t.TempDir()
	writeControlFile(t, filepath.Join(dir, "a"), "a", srv.URL, "s")
	return dir
}

// startUnhealthyNode starts a fake node that has every fault that a check looks for.
func startUnhealthyNode(t *testing.T) (dir string) {
	_, closedPort, _ := net.SplitHostPort(harness.FreeAddress(t))
	return startFakeNode(t, map[string][]api.Row{
		"status": {{
			"node": "a", "node_id": "1", "not_ready": "group 1 has no leader",
			"members": []api.Member{{ID: "1", Name: "a", Alive: true, Alarm: "low on disk", DiskAlarm: true}, {ID: "2", Name: "b", Alarm: "low on memory", MemoryAlarm: true}},
			"groups":  []api.Group{{ID: 1, Leader: "2", Replicas: []string{"1", "2"}, Term: 3, CommitIndex: 5, AppliedIndex: 4}},
			"listeners": []api.Row{{
				"interface": "127.0.0.1", "port": json.Number(closedPort), "protocol": "amqp/ssl",
				"certificates": []api.Certificate{{File: "a.pem", Subject: "CN=a", Ends: time.Now().Add(10 * 24 * time.Hour)}},
			}},
		}},
		"check_if_node_is_quorum_critical": {{"node": "a", "groups": []int{1}}},
		"environment":                      {},
		"list_vhosts":                      {{"name": "/"}},
		"list_queues":                      {{"name": "q", "group": 1}},
		"list_policies":                    {{"name": "p", "definition": `{"ha-mode":"all"}`}},
		"list_operator_policies":           {},
	})
}

func TestEveryCheckCanFail(t *testing.T) {
	unhealthy := startUnhealthyNode(t)
	nodes := map[string]string{
		"check_if_metadata_store_is_initialized":           startFakeNode(t, nil),
		"check_if_metadata_store_is_initialized_with_data": startFakeNode(t, map[string][]api.Row{"list_vhosts": {}}),
	}
	for _, c := range Commands() {
		if !strings.Contains(c.Name, "check") && !strings.HasPrefix(c.Name, "has_") {
			continue
		}
		args := []string{c.Name, "--data-dir", unhealthy}
		if nodes[c.Name] != "" {
			args[2] = nodes[c.Name]
		}
		if c.NumArgs.Min > 0 {
			args = append(args, "q")
		}
		out, exit, errText := runCtl(t, "", args...)
		if notApplicable := exit == 0 && strings.Contains(out, "Warren has no "); notApplicable {
			continue
		}
		if exit != api.ExitUnavailable || out != "" || nodes[c.Name] == "" && regexp.MustCompile(`\b503\b`).MatchString(errText) {
			t.Errorf("%s: exit %d, %s%s", c.Name, exit, out, errText)
		}
	}
}

// The exit codes are those of RabbitMQ 4.3.
func TestUnhealthyNodeReports(t *testing.T) {
	dir := startUnhealthyNode(t)
	(&ctlStep{"-q await_online_nodes 2 -t 1", 70, "Error:\nError: timed out while waiting. Not enough nodes joined a's cluster: 1 of 2 are up."}).checkUntilTimeout(t, dir)
	for _, s := range []ctlStep{
		{"alarms", 0, "Free disk space alarm on node a\nMemory alarm on node b"},
		{"alarms --formatter json", 0, `{"global":["Memory alarm on node b"],"local":["Free disk space alarm on node a"],"message":"Node a reported alarms","result":"ok"}`},
		{"is_running --formatter json", 0, `{"message":"Warren on node a is not running or has not fully booted yet: group 1 has no leader","result":false}`},
		{"is_booting", 0, "Warren on node a is booting: group 1 has no leader"},
		{"check_certificate_expiration --within 9 --unit days", 0, "No certificates are expiring within 9 days."},
		{"check_certificate_expiration --within 11 --unit days", 69, "Error:\nPort..."},
		{"check_certificate_expiration --unit eons", 64, "Error:\nunit 'eons' is not supported..."},
		{"check_protocol_listener amqps", 0, "A listener for protocol amqp/ssl is running on node a."},
		{"check_protocol_listener amqp", 69, "Error:\nNo listener for protocol amqp is active on node a. Found listeners for the following protocols: amqp/ssl"},
		{"check_for_quorum_queues_without_an_elected_leader -q ^other", 0, ""},
		{"quorum_status -s q", 0, "a\tfollower\tvoter\t4\t5\t3\nb\tdown\tvoter\t\t\t"},
		{"list_deprecated_features --used -s name", 0, "classic_queue_mirroring"},
		{"eval rabbit:is_running().", 0, "false"},
		{"eval '" + erlangProbe + "'", 70, "Error:\n{badmatch,{false,booted}}"},
	} {
		s.check(t, dir)
	}
}

// erlangProbe is an Erlang health check of the kind found in compose files.
const erlangProbe = `{ true, booted } = { rabbit:is_booted(node()), booted },
	{ [], quiet } = { rabbit:alarms(), quiet }, [] /= rabbit_networking:active_listeners(), healthy.`

func TestListenerChecksFailWithoutListenerInfo(t *testing.T) {
	nodeWithoutListeners := startFakeNode(t, map[string][]api.Row{"status": {{"node": "a"}}})
	(&ctlStep{"check_port_connectivity", 69, "Error:\na lists its listeners only after a login..."}).check(t, nodeWithoutListeners)
	oldVersionNode := startFakeNode(t, map[string][]api.Row{"status": {{"node": "a", "listeners": []api.Row{{"protocol": "https", "port": 1}}}}})
	(&ctlStep{"check_certificate_expiration", 69, "Error:\na does not report the certificates of port 1..."}).check(t, oldVersionNode)
}
