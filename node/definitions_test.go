package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
)

// shopDefinitions requires a raised feature level, because one permission pattern has a look-around.
const shopDefinitions = `{"users":[{"name":"app","password":"app","tags":"administrator"}],"vhosts":[{"name":"shop"}],
"permissions":[{"user":"app","vhost":"shop","configure":"^(?!amq)","write":".*","read":".*"}],
"queues":[{"name":"orders","vhost":"shop"}],
"bindings":[{"source":"amq.fanout","vhost":"shop","destination":"orders"}]}`

// withDefinitions writes files to a directory and returns cfg with LoadDefinitions set to it.
func withDefinitions(t *testing.T, cfg Config, files ...string) Config {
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
	runSimulated(t, func(t *testing.T) {
		var nodes []*testNode
		viewsAtStart := make(chan *meta.View, 3)
		for _, cfg := range bootstrapConfigs(t, "one", "two", "three") {
			cfg = withDefinitions(t, cfg, shopDefinitions, `{"queues":[{"name":"late","vhost":"shop"}]}`)
			nodes = append(nodes, startWith(t, cfg, func(n *Node) { n.cfg.Served = func() { viewsAtStart <- n.broker.View() } }))
		}
		for _, n := range nodes {
			n.awaitReady()
			v := <-viewsAtStart
			if v.Queue("shop", "late") == nil || len(slices.Collect(v.EachBinding("shop"))) != 1 || !slices.Equal(userNames(v), []string{"app"}) {
				t.Errorf("a node admitted clients before the import finished: %d queues, users %q", v.QueueCount(), userNames(v))
			}
		}
	})
}

// A crash before the import leaves only the bootstrap entry.
func TestBootstrapWithDefinitionsOmitsDefaultUser(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := withDefinitions(t, singleNodeConfig(t, "one"), `{}`)
		cfg.DefaultUser = "boss"
		if got := userNames(start(t, cfg).awaitReady().broker.View()); len(got) > 0 {
			t.Errorf("users %q, want none", got)
		}
		cfg.DataDir, cfg.KeepDefaultUser = t.TempDir(), true
		if got := userNames(start(t, cfg).awaitReady().broker.View()); !slices.Equal(got, []string{"boss"}) {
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
		cfg := withDefinitions(t, singleNodeConfig(t, "one"), shopDefinitions, text)
		if err := Run(t.Context(), cfg, newLog(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
		if files, _ := os.ReadDir(cfg.DataDir); len(files) > 0 {
			t.Errorf("%s: the node has written %v", text, files)
		}
	}
}

func TestRestartChecksDefinitionsAgainstCluster(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := withDefinitions(t, singleNodeConfig(t, "one"), shopDefinitions)
		start(t, cfg).awaitReady().stop()

		n := start(t, withDefinitions(t, cfg, `{"queues":[{"name":"more","vhost":"shop"}]}`)).awaitReady()
		if n.broker.View().Queue("shop", "more") == nil {
			t.Error("a file that relies on a vhost of the cluster was not imported")
		}
		n.stop()

		cfg = withDefinitions(t, cfg, `{"queues":[{"name":"q","vhost":"nowhere"}]}`)
		cfg.Served = func() { t.Error("the node admitted clients") }
		if err := Run(t.Context(), cfg, newLog(t)); err == nil || !strings.Contains(err.Error(), "vhost 'nowhere' exists neither") {
			t.Errorf("Run = %v, want an error about the missing vhost", err)
		}
	})
}

func TestUnchangedDefinitionsCanBeSkipped(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := withDefinitions(t, singleNodeConfig(t, "one"), shopDefinitions)
		cfg.SkipUnchangedDefinitions = true
		n := start(t, cfg).awaitReady()
		if _, err := n.metadata.Administer(t.Context(), meta.UserDelete{Name: "app"}); err != nil {
			t.Fatal(err)
		}
		n.stop()
		n = start(t, cfg).awaitReady()
		if n.broker.View().User("app") != nil {
			t.Error("a deleted user was imported again")
		}
		n.stop()
		if start(t, withDefinitions(t, cfg, shopDefinitions+"\n")).awaitReady().broker.View().User("app") == nil {
			t.Error("a changed file was skipped")
		}
	})
}

func TestDrainedNodeLoadsDefinitions(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		n := start(t, cfg).awaitReady()
		if err := n.maintenance.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.stop()
		n = start(t, withDefinitions(t, cfg, shopDefinitions))
		await(t, "startup to finish", n.serving.Load)
		if n.broker.View().Queue("shop", "orders") == nil || !n.Node.clients.Draining() {
			t.Error("the node lacks its definitions, or accepts clients")
		}
	})
}

func TestHTTPLoginUnavailableDuringImport(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, withDefinitions(t, singleNodeConfig(t, "one"), shopDefinitions)).awaitReady()
		for _, c := range []struct {
			imported bool
			want     int
		}{{false, http.StatusServiceUnavailable}, {true, http.StatusOK}} {
			n.serving.Store(c.imported)
			if got, body := n.httpCall("GET", "/api/whoami", "app"); got != c.want {
				t.Errorf("got %d %s, want %d", got, body, c.want)
			}
		}
	})
}
