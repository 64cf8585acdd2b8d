package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/node"
	"warren/node/listener"
	"warren/node/nodetest"
	"warren/node/settings"
	"warren/test/harness"
)

func TestConfirmedMessageSurvivesRestart(t *testing.T) {
	cfg := nodetest.SingleNodeConfig(t, "one")
	n := nodetest.Start(t, cfg).AwaitReady()
	ch := n.Channel()
	nodetest.Declare(t, ch, "kept")
	nodetest.Publish(t, ch, "kept", "first")
	nodetest.Publish(t, ch, "kept", "second")
	if got := nodetest.GetBody(t, ch, "kept"); got != "first" {
		t.Errorf("body = %q, want first", got)
	}
	n.Stop()

	restarted := nodetest.Start(t, cfg).AwaitReady()
	if got := restarted.Cluster.ID(); got != n.Cluster.ID() {
		t.Errorf("node ID after the restart = %s, want %s", got, n.Cluster.ID())
	}
	ch = restarted.Channel()
	nodetest.Declare(t, ch, "kept")
	d, ok, err := ch.Get("kept", true)
	if ok && string(d.Body) == "first" && d.Redelivered { // its removal may not have been persisted
		d, ok, err = ch.Get("kept", true)
	}
	if err != nil || !ok || string(d.Body) != "second" {
		t.Errorf("got %q (%v) after the restart, want the second message", d.Body, err)
	}
	if d, ok, err := ch.Get("kept", true); ok || err != nil {
		t.Errorf("%q is left, want nothing: %v", d.Body, err)
	}
}

// A test in simulated time fails if any of its goroutines remains at the end.
func TestNoGoroutineLeakAfterStop(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		client := n.Dial("left open")
		ch, err := client.Channel()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ch.QueueDeclare("", false, true, true, false, nil); err != nil { // exclusive
			t.Fatal(err)
		}
		n.Stop()
		for _, addr := range []string{n.AMQP, strings.TrimPrefix(n.HTTP, "http://")} {
			if c, err := n.DialTCP("tcp", addr); err == nil {
				c.Close()
				t.Errorf("%s still accepts connections", addr)
			}
		}
		client.Close()
	})
}

func TestStartupCanBeCanceledAtAnyTime(t *testing.T) {
	before := runtime.NumGoroutine()
	newCluster := nodetest.SingleNodeConfig(t, "one")
	waitingForPeers := nodetest.SingleNodeConfig(t, "two")
	waitingForPeers.BootstrapExpect, waitingForPeers.Join = 3, []string{harness.FreeAddress(t)}
	for _, delay := range []time.Duration{0, time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond, 150 * time.Millisecond, 400 * time.Millisecond} {
		for _, cfg := range []settings.Config{newCluster, waitingForPeers} {
			log := nodetest.NewLog(t)
			ctx, cancel := context.WithTimeout(t.Context(), delay)
			startedAt := time.Now()
			err := node.Run(ctx, cfg, log)
			cancel()
			if err != nil {
				t.Errorf("%s canceled after %v: %v, want nil", cfg.Name, delay, err)
			}
			if took := time.Since(startedAt); took > delay+nodetest.WaitTimeout {
				t.Errorf("%s canceled after %v took %v", cfg.Name, delay, took)
			}
		}
	}
	nodetest.Start(t, newCluster).AwaitReady().Stop() // the canceled starts left the data directory usable
	nodetest.AwaitGoroutineCount(t, before)
}

func TestStartFailsOnPortInUse(t *testing.T) {
	before := runtime.NumGoroutine()
	for _, tt := range []struct {
		name       string
		setAddress func(*settings.Config, string)
	}{
		{"AMQP", func(c *settings.Config, addr string) { c.AMQPListen = addr }},
		{"HTTP", func(c *settings.Config, addr string) { c.HTTPListen = addr }},
		{"profiles", func(c *settings.Config, addr string) { c.PprofListen = addr }},
		{"cluster", func(c *settings.Config, addr string) { c.ClusterListen = addr }},
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg := nodetest.SingleNodeConfig(t, "one")
		log := nodetest.NewLog(t)
		validCfg := cfg
		tt.setAddress(&cfg, ln.Addr().String())
		err = node.Run(t.Context(), cfg, log)
		if !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), tt.name) || !strings.Contains(err.Error(), ln.Addr().String()) {
			t.Errorf("%s port in use: Run = %v, want EADDRINUSE with the port's name and address", tt.name, err)
		}
		if files, _ := os.ReadDir(cfg.DataDir); tt.name != "cluster" && len(files) > 0 {
			t.Errorf("%s port taken, but the data directory was written to: %v", tt.name, files)
		}
		ln.Close()
		nodetest.Start(t, validCfg).AwaitReady().Stop() // the data directory is unlocked again
	}
	nodetest.AwaitGoroutineCount(t, before)
}

func TestStartFailsOnLockedDataDir(t *testing.T) {
	cfg := nodetest.SingleNodeConfig(t, "one")
	nodetest.Start(t, cfg)
	log := nodetest.NewLog(t)
	if err := node.Run(t.Context(), cfg, log); err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("Run = %v, want an error that the data directory is in use", err)
	}
}

func TestClientsAreRefusedUntilTheNodeServes(t *testing.T) {
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.AMQPListen = harness.FreeAddress(t)
	cfg.BootstrapExpect, cfg.Join = 2, []string{harness.FreeAddress(t)}
	n := nodetest.Start(t, cfg)
	if _, err := net.Dial("tcp", n.AMQP); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dialling a node that waits for its cluster: %v, want refused", err)
	}
	if _, err := net.Listen("tcp", n.AMQP); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("listening on the node's port: %v, want address in use", err)
	}
	nodetest.Await(t, "the HTTP server", func() bool { return httpStatus(n.HTTP+"/healthz") == 200 })
	if code := httpStatus(n.HTTP + "/readyz"); code != 503 {
		t.Errorf("/readyz = %d, want 503", code)
	}
	nodetest.Await(t, "the status to count the initial nodes", func() bool {
		return strings.Contains(n.Status().NotReady, "not formed yet: found 1 of 2 initial nodes")
	})
	n.Stop()
	cfg.BootstrapExpect, cfg.Join, cfg.AMQPListen = 1, nil, "127.0.0.1:0" // another process may have taken the old port
	n = nodetest.Start(t, cfg).AwaitReady()
	nodetest.Declare(t, n.Channel(), "q")
}

func httpStatus(url string) int {
	resp, err := http.Get(url)
	if err != nil {
		return 0
	}
	resp.Body.Close()
	http.DefaultClient.CloseIdleConnections()
	return resp.StatusCode
}

func TestStatusOfSingleNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 3
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		nodetest.Declare(t, ch, "q")
		nodetest.Publish(t, ch, "q", "a")
		nodetest.Publish(t, ch, "q", "b")
		id := n.Cluster.ID()
		nodetest.Await(t, "all committed entries to be applied", func() bool {
			return !slices.ContainsFunc(n.Status().Groups, func(g api.Group) bool { return g.AppliedIndex != g.CommitIndex })
		})
		nodetest.Await(t, "the newest feature level", func() bool { return n.Status().Level == meta.LevelNewest })
		s := n.Status()
		if s.Node != "one" || s.NodeID != id || s.NotReady != "" || s.ClusterID == "" || s.QueuesTotal != 1 {
			t.Errorf("status = %+v, want a ready node with 1 queue", s)
		}
		if len(s.Members) != 1 || !s.Members[0].Alive || s.Members[0].Name != "one" {
			t.Errorf("members = %+v, want only node one, alive", s.Members)
		}
		if len(s.Groups) != 4 {
			t.Fatalf("groups = %+v, want the metadata group and three queue groups", s.Groups)
		}
		for _, g := range s.Groups {
			if g.Leader != id || fmt.Sprint(g.Replicas) != "["+id+"]" || g.Term == 0 || g.AppliedIndex == 0 {
				t.Errorf("group = %+v, want this node as its leader and only replica", g)
			}
		}
		want := api.Queue{VHost: "/", Name: "q", Durable: true, Group: s.Queues[0].Group, Leader: id, Ready: 2}
		if len(s.Queues) != 1 || s.Queues[0] != want || want.Group == 0 {
			t.Errorf("queues %+v, want %+v", s.Queues, want)
		}
		st := n.Reporter.Stats()
		if st.Received != 2 || st.ReceivedConfirm != 2 || st.Confirmed != 2 || st.QueuesDeclared != 1 || st.Connections != 1 || st.QueueMessagesReady != 2 {
			t.Errorf("stats = %+v, want 2 confirmed messages, 1 queue and 1 connection", st)
		}
		n.Stop()
		if err := n.Reporter.Ready(); err == nil || !strings.Contains(err.Error(), "stopping") {
			t.Errorf("Ready after stop: %v", err)
		}
	})
}

func TestGroupOpenFailureReportedAndRetried(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 3
		n := nodetest.Start(t, cfg).AwaitReady()
		n.Stop()
		dir := cfg.DataDir + "/groups/00000002"
		if err := os.Rename(dir, dir+".away"); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir, nil, 0o600); err != nil { // a file in place of the directory
			t.Fatal(err)
		}
		n = nodetest.Start(t, cfg)
		nodetest.Await(t, "the failure to be reported", func() bool {
			err := n.Reporter.Ready()
			return err != nil && strings.Contains(err.Error(), "group 2 cannot be opened")
		})
		nodetest.Await(t, "the other groups to open", func() bool { return n.Groups.Get(1) != nil && n.Groups.Get(3) != nil })
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(dir+".away", dir); err != nil {
			t.Fatal(err)
		}
		n.AwaitReady()
	})
}

func TestStartSucceedsWithMetricsPortInUse(t *testing.T) {
	cfg := nodetest.SingleNodeConfig(t, "first")
	cfg.MetricsListen = "127.0.0.1:0"
	l, err := listener.Open(cfg.Places(), nodetest.NewLog(t))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	second := nodetest.SingleNodeConfig(t, "second")
	second.MetricsListen = l.For(listener.Metrics)[0].Addr().String()
	n := nodetest.Start(t, second).AwaitReady()
	for _, port := range n.Reporter.Listeners() {
		if port.Protocol == "http/prometheus" {
			t.Errorf("the node reports the listener %+v", port)
		}
	}
}

func TestStatusAvailableBeforeClusterStarts(t *testing.T) {
	cfg := nodetest.SingleNodeConfig(t, "early")
	nodetest.WithUnstarted(t, cfg, nodetest.NewLog(t), func(n *node.Parts) {
		if f := n.Reporter.OwnFigures(); f.PID == 0 {
			t.Errorf("node statistics = %+v, want a PID", f)
		}
		if len(n.Environment()) == 0 {
			t.Error("Environment is empty")
		}
		if s, err := n.Reporter.Status(t.Context(), 10); err != nil || s.NotReady == "" {
			t.Errorf("Status = %+v, %v; want a reason for not being ready", s, err)
		}
	})
}
