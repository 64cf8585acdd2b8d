package ctl

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/harness"
)

func TestCommandsRunOnTheNamedMember(t *testing.T) {
	for name, secret := range map[string]string{"with a secret": "cookie", "without": ""} {
		t.Run(name, func(t *testing.T) {
			a, b := startSingleNode(t, "warren@a", secret), startSingleNode(t, "warren@b", secret)
			a.publish(true)
			b.ctl("join_cluster "+a.cfg.ClusterListen, 0, "")
			a.ctl("-n rabbit@b ping", 0, "")
			a.ctl("-n warren@b environment", 0, "node_name = warren@b")
			a.ctl("-n rabbit@localhost environment", 0, "node_name = warren@a")
			a.ctl("-n rabbit@b check_port_connectivity", 0, "warren@b")
			a.ctl("-n rabbit@b backup "+filepath.Join(t.TempDir(), "backup"), 0, "")
			a.ctl("add_user ann secret", 0, "")
			a.ctl("set_user_tags ann management", 0, "")
			a.ctl("-n rabbit@b --user ann --password secret stop", 69, "Not administrator user")
			a.ctl("-n rabbit@b stop_app", 0, "")
			a.ctl("check_running", 0, "")
			b.ctl("check_running", 69, "stop_app")
			t.Setenv(nodeNameVariable, "rabbit@b")
			a.ctl("shutdown", 0, "")
			a.ctl("ping", 69, "cannot reach the node rabbit@b")
			a.ctl("-n rabbit@a ping", 0, "")
		})
	}
}

func TestCommandsReachAnotherBrokerOnlyWithItsSecret(t *testing.T) {
	a, b := startSingleNode(t, "a", "cookie"), startSingleNode(t, "b", "cookie")
	a.publish(true)
	b.publish(true)
	outside, target := &singleNode{t: t, dir: t.TempDir()}, "-n rabbit@"+b.cfg.ClusterListen
	outside.ctl(target+" --erlang-cookie wrong purge_queue q", 69, "different cluster secret")
	outside.ctl(target+" --erlang-cookie cookie -s list_queues", 0, "q\t1")
	a.ctl(target+" purge_queue q", 0, "") // with the local node's secret
	a.ctl("-s list_queues", 0, "q\t1")
	b.ctl("-s list_queues", 0, "q\t0")
}

func TestOnlyNamesOfTheLocalNodeReachIt(t *testing.T) {
	n := &singleNode{t: t, dir: t.TempDir()}
	startNode(t, n.dir, func(c *settings.Config) { c.Alias = "bunny@service" })
	n.ctl("await_startup", 0, "")
	host, _ := os.Hostname()
	for name, exit := range map[string]int{
		"rabbit": 0, "rabbit@" + host: 0, "rabbit@127.0.0.1": 0, "rabbit@node1": 0, "bunny@service": 0, "bunny": 0,
		"rabbit@127.0.0.9": 69, "hare": 69, "hare@localhost": 69,
	} {
		for _, command := range []string{"ping", "list_users"} {
			n.ctl("-n "+name+" "+command, exit, "")
			t.Setenv(nodeNameVariable, name)
			n.ctl(command, exit, "")
		}
		n.ctl("version", 0, "") // needs no node
	}
	n.ctl("-n rabbit@127.0.0.9 stop --idempotent", 69, "is not the local node")
}

func TestHTTPPortGivesNoTunnelToUsers(t *testing.T) {
	n := startSingleNode(t, "a", "cookie")
	n.ctl("await_startup", 0, "")
	for path, want := range map[string]int{api.ControlPath + "?address=" + n.cfg.ClusterListen: http.StatusUnauthorized, api.PluginsFilePath: http.StatusNotFound} {
		for _, login := range []string{"", "guest:guest@"} {
			req, _ := http.NewRequest(http.MethodPost, "http://"+login+n.cfg.HTTPListen+path, nil)
			req.Header.Set("Upgrade", api.TunnelProtocol)
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("%s with the login %q: %s, want %d", path, login, resp.Status, want)
			}
		}
	}
}

func TestPluginsChangeOnlyTheNamedNode(t *testing.T) {
	named := startPluginNode(t, "[].", allPluginPorts)
	local := startPluginNode(t, "[].", allPluginPorts)
	t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", local.file)
	enable := func(address string) error {
		c := Plugins("rabbitmq-plugins")
		c.SetOut(io.Discard)
		c.SetArgs(strings.Fields("enable rabbitmq_stomp -n rabbit@" + address))
		return c.ExecuteContext(t.Context())
	}
	if enable(harness.FreeAddress(t)) == nil {
		t.Error("the command succeeded for a node that does not exist")
	}
	if err := enable(named.cluster); err != nil {
		t.Fatal(err)
	}
	named.expect("stomp", "rabbitmq_stomp")
	local.expect("", "[].")
}
