package ctl

import (
	"bufio"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"warren/cmd/warren/config"
	"warren/node/settings"
	"warren/test/harness"
)

// pluginNode is a running node that reads a configuration file and a list of plugins. rabbitmq-plugins knows
// only its data directory.
type pluginNode struct {
	t                        *testing.T
	dir, file                string
	stomp, webSTOMP, streams string // addresses
	cluster, http            string
}

// startPluginNode starts a pluginNode. An empty list stands for a missing file. In the configuration, $STOMP,
// $WEB and $STREAM stand for free addresses.
func startPluginNode(t *testing.T, list, conf string) *pluginNode {
	etc := t.TempDir()
	n := &pluginNode{t, t.TempDir(), filepath.Join(etc, "enabled_plugins"), harness.FreeAddress(t), harness.FreeAddress(t), harness.FreeAddress(t), "", ""}
	path := filepath.Join(etc, "rabbitmq.conf")
	err := os.WriteFile(path, []byte(strings.NewReplacer("$STOMP", n.stomp, "$WEB", n.webSTOMP, "$STREAM", n.streams).Replace(conf)), 0o600)
	if err == nil && list != "" {
		err = os.WriteFile(n.file, []byte(list), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	load := func() (settings.Config, error) {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		config.AddFlags(flags)
		return config.Load(flags, func(name string) string { return map[string]string{"WARREN_CONFIG": path}[name] })
	}
	loaded, err := load()
	if err != nil {
		t.Fatal(err)
	}
	startNode(t, n.dir, func(c *settings.Config) {
		c.Secret, c.SecretIsCookie, n.cluster = []byte("cookie"), true, c.ClusterListen
		n.http = c.HTTPListen
		c.Reread, c.Plugins, c.STOMP, c.WebSTOMP, c.Stream = load, loaded.Plugins, loaded.STOMP, loaded.WebSTOMP, loaded.Stream
	})
	(&ctlStep{"-q await_startup", 0, ""}).check(t, n.dir)
	t.Setenv("WARREN_DATA_DIR", n.dir)
	return n
}

const allPluginPorts = "stomp.listeners.tcp.1 = $STOMP\nweb_stomp.tcp.listen = $WEB\nstream.listeners.tcp.1 = $STREAM\n"

// expect checks which ports accept connections, and the text of the file.
func (n *pluginNode) expect(ports, list string) {
	n.t.Helper()
	var open []string
	for _, port := range [][2]string{{"stomp", n.stomp}, {"web", n.webSTOMP}, {"stream", n.streams}} {
		if c, err := net.Dial("tcp", port[1]); err == nil {
			c.Close()
			open = append(open, port[0])
		}
	}
	if text, _ := os.ReadFile(n.file); strings.Join(open, " ") != ports || !strings.Contains(string(text), list) || list == "" && text != nil {
		n.t.Errorf("open ports %q and the list %q, want %q and %q", open, text, ports, list)
	}
}

func TestPluginsOpenAndClosePorts(t *testing.T) {
	n := startPluginNode(t, "[].", allPluginPorts+"stomp.hide_server_info = true")
	runPluginSteps(t, []pluginStep{{"enable rabbitmq_web_stomp", 0, "rabbitmq_stomp has started\nrabbitmq_web_stomp has started\n"}})
	n.expect("stomp web", "[rabbitmq_web_stomp].")

	c, err := net.Dial("tcp", n.stomp)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(c, "CONNECT\naccept-version:1.2\n\n\x00SEND\ndestination:/topic/a\nreceipt:1\n\n\x00")
	frames := bufio.NewReader(c)
	connected, _ := frames.ReadString(0)
	frames.ReadString(0) // the receipt follows the connection's registration
	session := regexp.MustCompile(`session:(.*)`).FindStringSubmatch(connected)
	if session == nil || strings.Contains(connected, "server:") {
		t.Fatalf("CONNECT got %q, want a session and the configured absence of the server header", connected)
	}
	(&ctlStep{"-s list_stomp_connections session_id auth_login version implicit_connect", 0, session[1] + "\tguest\t1.2\tfalse"}).check(t, n.dir)

	runPluginSteps(t, []pluginStep{{"-q enable rabbitmq_stream", 0, ""}})
	status, _, _ := runCtl(t, "", "--data-dir", n.dir, "status")
	if !strings.Contains(status, "* rabbitmq_stream") || !strings.Contains(status, "protocol: stream, purpose: stream") {
		t.Errorf("the status lacks the stream plugin or its listener:\n%s", status)
	}
	runPluginSteps(t, []pluginStep{{"disable rabbitmq_stomp", 0, "rabbitmq_stomp has stopped\nrabbitmq_web_stomp has stopped\n"}})
	n.expect("stream", "[rabbitmq_stream].")
	if _, err := io.Copy(io.Discard, frames); os.IsTimeout(err) {
		t.Error("the STOMP connection outlived its plugin")
	}
	runPluginSteps(t, []pluginStep{{"-q set rabbitmq_stomp rabbitmq_event_exchange", 0, ""}, {"-q is_enabled rabbitmq_event_exchange", 0, ""}})
	n.expect("stomp", "[rabbitmq_event_exchange,rabbitmq_stomp].")
}

func TestOfflinePluginChangeWaits(t *testing.T) {
	n := startPluginNode(t, "[].", allPluginPorts)
	runPluginSteps(t, []pluginStep{
		{"-q enable --offline --enabled-plugins-file " + n.file + " rabbitmq_stomp", 0, ""},
		{"list mq_stomp", 0, "[E ] rabbitmq_stomp V\n"},
		{"is_enabled rabbitmq_stomp", 69, ""},
	})
	n.expect("", "[rabbitmq_stomp].")
	runPluginSteps(t, []pluginStep{{"enable rabbitmq_stomp", 0, "rabbitmq_stomp has started\n"}, {"list mq_stomp", 0, "[E*] rabbitmq_stomp V\n"}})
}

func TestPluginPortInUseChangesNothing(t *testing.T) {
	n := startPluginNode(t, "[rabbitmq_stream].", allPluginPorts)
	other, err := net.Listen("tcp", n.webSTOMP)
	if err != nil {
		t.Fatal(err)
	}
	runPluginSteps(t, []pluginStep{{"set rabbitmq_web_stomp", 70, ""}})
	other.Close()
	n.expect("stream", "[rabbitmq_stream].")
}

func TestFirstPluginFileKeepsOtherPorts(t *testing.T) {
	n := startPluginNode(t, "", "stomp.listeners.tcp.1 = $STOMP\nstream.listeners.tcp.1 = $STREAM")
	runPluginSteps(t, []pluginStep{{"-q disable rabbitmq_stream", 0, ""}})
	n.expect("stomp", "rabbitmq_stomp")
}

// Listing rabbitmq_web_stomp would open port 61613 on all interfaces.
func TestFirstPluginFileOpensNoDefaultPort(t *testing.T) {
	n := startPluginNode(t, "", "web_stomp.tcp.listen = $WEB")
	runPluginSteps(t, []pluginStep{{"enable rabbitmq_event_exchange", 70, ""}})
	n.expect("web", "")
}

func TestOnlinePluginChangeNeedsNode(t *testing.T) {
	t.Setenv("WARREN_CONFIG", filepath.Join(t.TempDir(), "rabbitmq.conf"))
	t.Setenv("WARREN_DATA_DIR", t.TempDir())
	runPluginSteps(t, []pluginStep{{"enable --online rabbitmq_stomp", 69, ""}, {"list -E mq_stomp", 0, ""}})
}

// useAddress makes rabbitmq-plugins reach a node by an HTTP address alone. This machine's list is empty, and must stay so.
func useAddress(t *testing.T, address string) {
	file := filepath.Join(t.TempDir(), "enabled_plugins")
	if err := os.WriteFile(file, []byte("[]."), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if text, _ := os.ReadFile(file); string(text) != "[]." {
			t.Errorf("this machine's list has become %q", text)
		}
	})

	t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", file)
	t.Setenv("WARREN_DATA_DIR", t.TempDir())
	t.Setenv("WARREN_NODE", address)
}

func TestPluginsOfNodeAtHTTPAddress(t *testing.T) {
	n := startPluginNode(t, "[rabbitmq_stomp].", allPluginPorts)
	useAddress(t, n.http)
	t.Setenv("WARREN_USER", "guest")
	t.Setenv("WARREN_PASSWORD", "guest")

	runPluginSteps(t, []pluginStep{
		{"list -E", 0, "[E*] rabbitmq_stomp V\n"},
		{"-q enable rabbitmq_stomp rabbitmq_shovel", 0, ""},
		{"-q is_enabled rabbitmq_stomp rabbitmq_shovel", 0, ""},
		{"-q disable rabbitmq_stream", 0, ""},
		{"is_enabled rabbitmq_stream", 69, ""},
		{"enable rabbitmq_stream", 69, ""},
		{"disable rabbitmq_stomp", 69, ""},
		{"set rabbitmq_management", 69, ""},
	})
	n.expect("stomp", "[rabbitmq_stomp].")
}

func TestPluginsWhileHTTPAddressDoesNotRespond(t *testing.T) {
	useAddress(t, harness.FreeAddress(t))
	runPluginSteps(t, []pluginStep{
		{"list -m mq_prometheus", 0, "rabbitmq_prometheus\n"},
		{"enable rabbitmq_management", 0, "rabbitmq_management is built in\n"},
		{"-q is_enabled rabbitmq_management", 0, ""},
		{"-q enable rabbitmq_stomp --enabled-plugins-file " + filepath.Join(t.TempDir(), "other"), 0, ""},
		{"enable rabbitmq_stomp", 69, ""},
		{"set rabbitmq_management", 69, ""},
		{"disable --all", 69, ""},
	})
}
