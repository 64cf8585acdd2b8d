package ctl

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"warren/management/api"
	"warren/test/harness"
)

// checkFails checks the exit code of a command line, and that its error contains a text.
func checkFails(t *testing.T, line string, exit int, want string) {
	t.Helper()
	_, got, errText := runCtl(t, "", append([]string{"--data-dir", t.TempDir()}, splitWords(line)...)...)
	if got != exit || !strings.Contains(errText, want) {
		t.Errorf("%s: exit %d, want %d and %q in:\n%s", line, got, exit, want, errText)
	}
}

func TestExportDefinitionsWarnsOfIgnoredVHost(t *testing.T) {
	dir := t.TempDir()
	startNode(t, dir)
	if _, exit, errText := runCtl(t, "", "--data-dir", dir, "await_startup"); exit != 0 {
		t.Fatal(errText)
	}
	var out, warnings strings.Builder
	c := Command("ctl")
	c.SetOut(&out)
	c.SetErr(&warnings)
	c.SetArgs([]string{"--data-dir", dir, "export_definitions", "-p", "a/b", "-"})
	if err := c.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), `"guest"`) {
		t.Errorf("the export lacks the users:\n%s", &out)
	}
	if !strings.Contains(warnings.String(), "/api/definitions/a%2Fb") {
		t.Errorf("the warning does not name the alternative: %q", &warnings)
	}
}

func TestTypoSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"list_queue":                  "list_queues",
		"list-queues":                 "list_queues",
		"lsit_queues":                 "list_queues",
		"listqueues":                  "list_queues",
		"declare_vhost":               "add_vhost",
		"STATUS":                      "status",
		"purge":                       "purge_queue",
		"list_queues name mesages":    "messages",
		"list_queues messages-ready":  "messages_ready",
		"list_queues --formater json": "--formatter",
		"--vhots shop list_queues":    "--vhost",
		"delete_queue --if_empty q":   "--if-empty",
	} {
		checkFails(t, line, api.ExitUsage, "\nDid you mean '"+want+"'?\n")
	}
	checkFails(t, "declare_queue q", api.ExitUsage, "not found.\nTo create queues")
	checkFails(t, "select_queue q", api.ExitUsage, "not found.\n\nUsage:")
	checkFails(t, "xyzzy", api.ExitUsage, "Command 'xyzzy' not found.\n\nUsage:")
}

func TestAMQPPortDetected(t *testing.T) {
	_, url := startMockNode(t, func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = conn.Write([]byte("AMQP\x00\x00\x09\x01"))
			conn.Close()
		}
	})
	for _, name := range []string{"status", "list_queues"} {
		checkFails(t, name+" --node "+url, api.ExitUnavailable, "is an AMQP port")
	}
}

func TestClosedConnectionHintsAtClusterPort(t *testing.T) {
	for _, linger := range []int{-1, 0} { // 0 resets the connection
		_, url := startMockNode(t, func(w http.ResponseWriter, _ *http.Request) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_ = conn.(*net.TCPConn).SetLinger(linger)
				conn.Close()
			}
		})
		for _, line := range []string{"status", "list_queues", "list_queues --user a --password b"} {
			checkFails(t, line+" --node "+url, api.ExitUnavailable, "If this is the cluster port")
		}
	}
}

func TestMissingLoginVersusMissingNode(t *testing.T) {
	_, url := startMockNode(t, func(http.ResponseWriter, *http.Request) {})
	checkFails(t, "list_queues --node "+url, api.ExitUnavailable, "this command needs a login")
	checkFails(t, "list_queues --node "+harness.FreeAddress(t), api.ExitUnavailable, "is it running?")
}

func TestRemoteNodeNameSuggestsAddress(t *testing.T) {
	checkFails(t, "-n warren@a drain", api.ExitUnavailable, "--node a:15672")
}

func TestMessagesUseInvokedProgramName(t *testing.T) {
	dir, _ := startMockNode(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) })
	var out strings.Builder
	err := run(t.Context(), "warren ctl", []string{"--data-dir", dir, "add_user", "app", "secret"}, nil, &out, &out)
	if err != nil || !strings.Contains(out.String(), "'warren ctl help set_permissions'") {
		t.Errorf("%v: %s", err, out.String())
	}
}
