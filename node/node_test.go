package node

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
	"warren/node/listener"
	"warren/test/harness"
)

func TestConfirmedMessageSurvivesRestart(t *testing.T) {
	cfg := singleNodeConfig(t, "one")
	n := start(t, cfg).awaitReady()
	ch := n.channel()
	declare(t, ch, "kept")
	publish(t, ch, "kept", "first")
	publish(t, ch, "kept", "second")
	if got := getBody(t, ch, "kept"); got != "first" {
		t.Errorf("body = %q, want first", got)
	}
	n.stop()

	restarted := start(t, cfg).awaitReady()
	if got := restarted.cluster.ID(); got != n.cluster.ID() {
		t.Errorf("node ID after the restart = %s, want %s", got, n.cluster.ID())
	}
	ch = restarted.channel()
	declare(t, ch, "kept")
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
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		client := n.dial("left open")
		ch, err := client.Channel()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ch.QueueDeclare("", false, true, true, false, nil); err != nil { // exclusive
			t.Fatal(err)
		}
		n.stop()
		for _, addr := range []string{n.amqp, strings.TrimPrefix(n.http, "http://")} {
			if c, err := n.dialTCP("tcp", addr); err == nil {
				c.Close()
				t.Errorf("%s still accepts connections", addr)
			}
		}
		client.Close()
	})
}

func TestStartupCanBeCanceledAtAnyTime(t *testing.T) {
	before := runtime.NumGoroutine()
	newCluster := singleNodeConfig(t, "one")
	waitingForPeers := singleNodeConfig(t, "two")
	waitingForPeers.BootstrapExpect, waitingForPeers.Join = 3, []string{harness.FreeAddress(t)}
	for _, delay := range []time.Duration{0, time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond, 150 * time.Millisecond, 400 * time.Millisecond} {
		for _, cfg := range []Config{newCluster, waitingForPeers} {
			log := newLog(t)
			ctx, cancel := context.WithTimeout(t.Context(), delay)
			startedAt := time.Now()
			err := Run(ctx, cfg, log)
			cancel()
			if err != nil {
				t.Errorf("%s canceled after %v: %v, want nil", cfg.Name, delay, err)
			}
			if took := time.Since(startedAt); took > delay+waitTimeout {
				t.Errorf("%s canceled after %v took %v", cfg.Name, delay, took)
			}
		}
	}
	start(t, newCluster).awaitReady().stop() // the canceled starts left the data directory usable
	awaitGoroutineCount(t, before)
}

func TestStartFailsOnPortInUse(t *testing.T) {
	before := runtime.NumGoroutine()
	for _, tt := range []struct {
		name       string
		setAddress func(*Config, string)
	}{
		{"AMQP", func(c *Config, addr string) { c.AMQPListen = addr }},
		{"HTTP", func(c *Config, addr string) { c.HTTPListen = addr }},
		{"profiles", func(c *Config, addr string) { c.PprofListen = addr }},
		{"cluster", func(c *Config, addr string) { c.ClusterListen = addr }},
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg := singleNodeConfig(t, "one")
		log := newLog(t)
		validCfg := cfg
		tt.setAddress(&cfg, ln.Addr().String())
		err = Run(t.Context(), cfg, log)
		if !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), tt.name) || !strings.Contains(err.Error(), ln.Addr().String()) {
			t.Errorf("%s port in use: Run = %v, want EADDRINUSE with the port's name and address", tt.name, err)
		}
		if files, _ := os.ReadDir(cfg.DataDir); tt.name != "cluster" && len(files) > 0 {
			t.Errorf("%s port taken, but the data directory was written to: %v", tt.name, files)
		}
		ln.Close()
		start(t, validCfg).awaitReady().stop() // the data directory is unlocked again
	}
	awaitGoroutineCount(t, before)
}

func TestStartFailsOnLockedDataDir(t *testing.T) {
	cfg := singleNodeConfig(t, "one")
	start(t, cfg)
	log := newLog(t)
	if err := Run(t.Context(), cfg, log); err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("Run = %v, want an error that the data directory is in use", err)
	}
}

func TestClientsAreRefusedUntilTheNodeServes(t *testing.T) {
	cfg := singleNodeConfig(t, "one")
	cfg.AMQPListen = harness.FreeAddress(t)
	cfg.BootstrapExpect, cfg.Join = 2, []string{harness.FreeAddress(t)}
	n := start(t, cfg)
	if _, err := net.Dial("tcp", n.amqp); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dialling a node that waits for its cluster: %v, want refused", err)
	}
	if _, err := net.Listen("tcp", n.amqp); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("listening on the node's port: %v, want address in use", err)
	}
	await(t, "the HTTP server", func() bool { return httpStatus(n.http+"/healthz") == 200 })
	if code := httpStatus(n.http + "/readyz"); code != 503 {
		t.Errorf("/readyz = %d, want 503", code)
	}
	await(t, "the status to count the initial nodes", func() bool {
		return strings.Contains(n.status().NotReady, "not formed yet: found 1 of 2 initial nodes")
	})
	n.stop()
	cfg.BootstrapExpect, cfg.Join, cfg.AMQPListen = 1, nil, "127.0.0.1:0" // another process may have taken the old port
	n = start(t, cfg).awaitReady()
	declare(t, n.channel(), "q")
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
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 3
		n := start(t, cfg).awaitReady()
		ch := n.channel()
		declare(t, ch, "q")
		publish(t, ch, "q", "a")
		publish(t, ch, "q", "b")
		id := n.cluster.ID()
		await(t, "all committed entries to be applied", func() bool {
			return !slices.ContainsFunc(n.status().Groups, func(g api.Group) bool { return g.AppliedIndex != g.CommitIndex })
		})
		await(t, "the newest feature level", func() bool { return n.status().Level == meta.LevelNewest })
		s := n.status()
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
		st := n.reporter.Stats()
		if st.Received != 2 || st.ReceivedConfirm != 2 || st.Confirmed != 2 || st.QueuesDeclared != 1 || st.Connections != 1 || st.QueueMessagesReady != 2 {
			t.Errorf("stats = %+v, want 2 confirmed messages, 1 queue and 1 connection", st)
		}
		n.stop()
		if err := n.reporter.Ready(); err == nil || !strings.Contains(err.Error(), "stopping") {
			t.Errorf("Ready after stop: %v", err)
		}
	})
}

func TestGroupOpenFailureReportedAndRetried(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 3
		n := start(t, cfg).awaitReady()
		n.stop()
		dir := cfg.DataDir + "/groups/00000002"
		if err := os.Rename(dir, dir+".away"); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir, nil, 0o600); err != nil { // a file in place of the directory
			t.Fatal(err)
		}
		n = start(t, cfg)
		await(t, "the failure to be reported", func() bool {
			err := n.reporter.Ready()
			return err != nil && strings.Contains(err.Error(), "group 2 cannot be opened")
		})
		await(t, "the other groups to open", func() bool { return n.groups.Get(1) != nil && n.groups.Get(3) != nil })
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(dir+".away", dir); err != nil {
			t.Fatal(err)
		}
		n.awaitReady()
	})
}

func TestHeartbeatZeroMeansNone(t *testing.T) {
	if got := heartbeat(0); got >= 0 {
		t.Errorf("heartbeat(0) = %v, want less than 0", got)
	}
	if got := heartbeat(7); got != 7*time.Second {
		t.Errorf("heartbeat(7) = %v, want 7s", got)
	}
}

func TestStartSucceedsWithMetricsPortInUse(t *testing.T) {
	cfg := singleNodeConfig(t, "first")
	cfg.MetricsListen = "127.0.0.1:0"
	l, err := listener.Open(cfg.Places(), newLog(t))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	second := singleNodeConfig(t, "second")
	second.MetricsListen = l.For(listener.Metrics)[0].Addr().String()
	n := start(t, second).awaitReady()
	for _, port := range n.listenerInfos() {
		if port.Protocol == "http/prometheus" {
			t.Errorf("the node reports the listener %+v", port)
		}
	}
}

func TestStatusAvailableBeforeClusterStarts(t *testing.T) {
	cfg := singleNodeConfig(t, "early")
	n, err := build(cfg, newLog(t))
	if err != nil {
		t.Fatal(err)
	}
	defer n.closeCluster()
	if f := n.reporter.OwnFigures(); f.PID == 0 {
		t.Errorf("node statistics = %+v, want a PID", f)
	}
	if len(n.Environment()) == 0 {
		t.Error("Environment is empty")
	}
	if s, err := n.reporter.Status(t.Context(), 10); err != nil || s.NotReady == "" {
		t.Errorf("Status = %+v, %v; want a reason for not being ready", s, err)
	}
}
