package lifecycle

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/node"
	"warren/node/nodetest"
	"warren/node/settings"
)

// shopDefinitions requires a raised feature level, because one permission pattern has a look-around.
const shopDefinitions = `{"users":[{"name":"app","password":"app","tags":"administrator"}],"vhosts":[{"name":"shop"}],
"permissions":[{"user":"app","vhost":"shop","configure":"^(?!amq)","write":".*","read":".*"}],
"queues":[{"name":"orders","vhost":"shop"}],
"bindings":[{"source":"amq.fanout","vhost":"shop","destination":"orders"}]}`

// withDefinitions writes files to a directory and returns cfg with LoadDefinitions set to it.
func withDefinitions(t *testing.T, cfg settings.Config, files ...string) settings.Config {
	t.Helper()
	cfg.LoadDefinitions = t.TempDir()
	for i, text := range files {
		if err := os.WriteFile(filepath.Join(cfg.LoadDefinitions, fmt.Sprintf("%d.json", i+1)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cfg
}

func userNames(v *meta.View) (names []string) {
	for u := range v.Users() {
		names = append(names, u.Name)
	}
	slices.Sort(names)
	return names
}

func TestInitialNodesAdmitClientsAfterImport(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var nodes []*nodetest.Node
		viewsAtStart := make(chan *meta.View, 3)
		for _, cfg := range nodetest.BootstrapConfigs(t, "one", "two", "three") {
			cfg = withDefinitions(t, cfg, shopDefinitions, `{"queues":[{"name":"late","vhost":"shop"}]}`)
			nodes = append(nodes, nodetest.StartWith(t, cfg, func(n *node.Parts) { n.Config.Served = func() { viewsAtStart <- n.Broker.View() } }))
		}
		for _, n := range nodes {
			n.AwaitReady()
			v := <-viewsAtStart
			if v.Queue("shop", "late") == nil || len(slices.Collect(v.EachBinding("shop"))) != 1 || !slices.Equal(userNames(v), []string{"app"}) {
				t.Errorf("a node admitted clients before the import finished: %d queues, users %q", v.QueueCount(), userNames(v))
			}
		}
	})
}

// A crash before the import leaves only the bootstrap entry.
func TestBootstrapWithDefinitionsOmitsDefaultUser(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := withDefinitions(t, nodetest.SingleNodeConfig(t, "one"), `{}`)
		cfg.DefaultUser = "boss"
		if got := userNames(nodetest.Start(t, cfg).AwaitReady().Broker.View()); len(got) > 0 {
			t.Errorf("users %q, want none", got)
		}
		cfg.DataDir, cfg.KeepDefaultUser = t.TempDir(), true
		if got := userNames(nodetest.Start(t, cfg).AwaitReady().Broker.View()); !slices.Equal(got, []string{"boss"}) {
			t.Errorf("users %q, want the default user, as configured", got)
		}
	})
}

func TestInvalidDefinitionsRejectedBeforeBootstrap(t *testing.T) {
	for text, want := range map[string]string{
		`{"users":[`: "2.json: Failed to parse", ``: "2.json: Failed to parse",
		`{"queues":[{"name":"q","vhost":"nowhere"}]}`:                                             "vhost 'nowhere' exists neither",
		`{"permissions":[{"user":"guest","vhost":"/","configure":"","write":"","read":""}]}`:      "user 'guest' exists neither",
		`{"permissions":[{"user":"app","vhost":"shop","configure":"(","write":"","read":""}]}`:    "permissions of user 'app'",
		`{"queues":[{"name":"q","vhost":"shop","arguments":{"x-message-ttl":"a little while"}}]}`: "x-message-ttl",
	} {
		cfg := withDefinitions(t, nodetest.SingleNodeConfig(t, "one"), shopDefinitions, text)
		if err := node.Run(t.Context(), cfg, nodetest.NewLog(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
		if files, _ := os.ReadDir(cfg.DataDir); len(files) > 0 {
			t.Errorf("%s: the node has written %v", text, files)
		}
	}
}

func TestRestartChecksDefinitionsAgainstCluster(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := withDefinitions(t, nodetest.SingleNodeConfig(t, "one"), shopDefinitions)
		nodetest.Start(t, cfg).AwaitReady().Stop()

		n := nodetest.Start(t, withDefinitions(t, cfg, `{"queues":[{"name":"more","vhost":"shop"}]}`)).AwaitReady()
		if n.Broker.View().Queue("shop", "more") == nil {
			t.Error("a file that relies on a vhost of the cluster was not imported")
		}
		n.Stop()

		cfg = withDefinitions(t, cfg, `{"queues":[{"name":"q","vhost":"nowhere"}]}`)
		cfg.Served = func() { t.Error("the node admitted clients") }
		if err := node.Run(t.Context(), cfg, nodetest.NewLog(t)); err == nil || !strings.Contains(err.Error(), "vhost 'nowhere' exists neither") {
			t.Errorf("Run = %v, want an error about the missing vhost", err)
		}
	})
}

func TestUnchangedDefinitionsCanBeSkipped(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := withDefinitions(t, nodetest.SingleNodeConfig(t, "one"), shopDefinitions)
		cfg.SkipUnchangedDefinitions = true
		n := nodetest.Start(t, cfg).AwaitReady()
		if _, err := n.Metadata.Administer(t.Context(), meta.UserDelete{Name: "app"}); err != nil {
			t.Fatal(err)
		}
		n.Stop()
		n = nodetest.Start(t, cfg).AwaitReady()
		if n.Broker.View().User("app") != nil {
			t.Error("a deleted user was imported again")
		}
		n.Stop()
		if nodetest.Start(t, withDefinitions(t, cfg, shopDefinitions+"\n")).AwaitReady().Broker.View().User("app") == nil {
			t.Error("a changed file was skipped")
		}
	})
}

func TestDrainedNodeLoadsDefinitions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		n := nodetest.Start(t, cfg).AwaitReady()
		if err := n.Maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.Stop()
		n = nodetest.Start(t, withDefinitions(t, cfg, shopDefinitions))
		nodetest.Await(t, "startup to finish", n.Serving.Load)
		if n.Broker.View().Queue("shop", "orders") == nil || !n.Clients.Draining() {
			t.Error("the node lacks its definitions, or accepts clients")
		}
	})
}

func TestHTTPLoginUnavailableDuringImport(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, withDefinitions(t, nodetest.SingleNodeConfig(t, "one"), shopDefinitions)).AwaitReady()
		for _, c := range []struct {
			imported bool
			want     int
		}{{false, http.StatusServiceUnavailable}, {true, http.StatusOK}} {
			n.Serving.Store(c.imported)
			if got, body := n.HTTPCall("GET", "/api/whoami", "app"); got != c.want {
				t.Errorf("got %d %s, want %d", got, body, c.want)
			}
		}
	})
}
