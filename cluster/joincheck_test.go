package cluster

import (
	"context"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
	"warren/cluster/member"
)

// startStandalone starts a single-node cluster.
func startStandalone(t testing.TB, cfg Config) *node {
	t.Helper()
	n := startNode(t, cfg, nil)
	n.waitFormed(t)
	return n
}

// unusedAddr returns a local address without a listener.
func unusedAddr(t testing.TB) string {
	t.Helper()
	ln, err := networkOf(t).Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	return ln.Addr().String()
}

// joinError waits for WaitFormed to fail, and returns the error's text.
func (n *node) joinError(t testing.TB) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	f, err := n.WaitFormed(ctx)
	if err == nil || ctx.Err() != nil {
		t.Fatalf("formed %+v, %v", f, err)
	}
	return err.Error()
}

func TestStandaloneNodeRefusesToJoinOtherCluster(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		other := startStandalone(t, loopbackConfig(t))
		n := startStandalone(t, loopbackConfig(t))
		n.stop(t)
		n.cfg.Join = []string{unusedAddr(t), other.Advertised()}
		got := startNode(t, n.cfg, nil).joinError(t)
		for _, want := range []string{other.Advertised(), n.cfg.DataDir, "another cluster", "empty data directory", "omit --join"} {
			if !strings.Contains(got, want) {
				t.Errorf("%q does not contain %q", got, want)
			}
		}
	})
}

func TestStandaloneNodeStartsWithJoinListDown(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		n := startStandalone(t, loopbackConfig(t))
		n.stop(t)
		n.cfg.Join = []string{unusedAddr(t), unusedAddr(t)}
		if f := startNode(t, n.cfg, nil).waitFormed(t); f.ClusterID != n.identity.Get().ClusterID || f.Join {
			t.Errorf("formed %+v", f)
		}
	})
}

func TestCopiedDataDirectoryCannotJoinOriginal(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		n := startStandalone(t, loopbackConfig(t))
		n.stop(t)
		copyCfg := loopbackConfig(t)
		if err := os.CopyFS(copyCfg.DataDir, os.DirFS(n.cfg.DataDir)); err != nil {
			t.Fatal(err)
		}
		copyCfg.Join = []string{startStandalone(t, n.cfg).Advertised()}
		if got := startNode(t, copyCfg, nil).joinError(t); !strings.Contains(got, "was copied") {
			t.Errorf("got %q", got)
		}
	})
}

func TestMemberIgnoresForeignJoinAddress(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		other := startStandalone(t, loopbackConfig(t))
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		n := nodes[2]
		n.stop(t)
		n.cfg.Join = append(n.cfg.Join, other.Advertised())
		log := new(clustertest.LogBuffer)
		restarted := startNodeWithLogBuffer(t, n.cfg, log)
		if f := restarted.waitFormed(t); f.ClusterID != nodes[0].identity.Get().ClusterID {
			t.Errorf("formed %+v", f)
		}
		clustertest.Eventually(t, "a warning", func() bool { return log.Has("level=WARN") && log.Has("join="+other.Advertised()) })
		nodes[2] = restarted
		waitConnected(t, nodes)
		if log.Has("join=" + nodes[0].Advertised()) {
			t.Error("a member of the same cluster was logged as foreign")
		}
	})
}

func TestDiscoveryIgnoresOwnAddresses(t *testing.T) {
	first := startStandalone(t, loopbackConfig(t))
	first.stop(t)
	_, port, _ := net.SplitHostPort(first.Advertised())
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, listen := range []string{"127.0.0.1", ""} {
		cfg := first.cfg
		cfg.Listen, cfg.Join = net.JoinHostPort(listen, port), nil
		for _, h := range []string{"localhost", "127.0.0.1", "::1", host} {
			cfg.Join = append(cfg.Join, net.JoinHostPort(h, port))
		}
		log := new(clustertest.LogBuffer)
		n := startNodeWithLogBuffer(t, cfg, log)
		n.waitFormed(t)
		<-n.bootstrapper.Discovery.FirstRoundDone
		if missing := n.bootstrapper.Discovery.UnreachedNames(); len(missing) > 0 {
			t.Errorf("listening on %q: missing %v", listen, missing)
		}
		if len(n.Members()) != 1 {
			t.Errorf("listening on %q: members = %v", listen, n.Members())
		}
		if log.Has("level=WARN") {
			t.Errorf("listening on %q: unexpected warning: %s", listen, log.String())
		}
		n.stop(t)
	}
}

func TestJoinRefusalIsFinal(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		var request atomic.Pointer[member.Joiner]
		first := startNode(t, loopbackConfig(t), func(c *Cluster) {
			c.OnJoin(func(_ context.Context, joiner member.Joiner) error {
				request.Store(&joiner)
				return &member.Refusal{Why: "it is too old"}
			})
		})
		first.waitFormed(t)
		cfg := loopbackConfig(t)
		cfg.Join, cfg.Levels = []string{first.Advertised()}, identity.Levels{Oldest: 6, Newest: 7}
		n := startNode(t, cfg, nil)
		if got := n.joinError(t); !strings.Contains(got, "it is too old") {
			t.Errorf("got %q", got)
		}
		if joiner := request.Load(); joiner.ID != n.id || joiner.Level != 7 {
			t.Errorf("join request = %+v", joiner)
		}
		if f := n.identity.Get(); f.ClusterID != "" {
			t.Errorf("the refused node belongs to cluster %s", f.ClusterID)
		}
	})
}

// closingListener returns the address of a server that closes each connection without a response.
func closingListener(t testing.TB) string {
	t.Helper()
	ln, err := networkOf(t).Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	return ln.Addr().String()
}

func TestJoinReportsWrongService(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		wrongAddr := closingListener(t)
		recognize := func(_ context.Context, addr string) string {
			if addr == wrongAddr {
				return "this is the wrong port"
			}
			return ""
		}
		cfg := loopbackConfig(t)
		cfg.Recognize = recognize
		cfg.Join = []string{wrongAddr}
		if got := startNode(t, cfg, nil).joinError(t); !strings.Contains(got, "this is the wrong port") {
			t.Errorf("join error = %q", got)
		}

		cfg = loopbackConfig(t)
		cfg.Recognize = recognize
		cfg.Join = []string{wrongAddr, unusedAddr(t)} // a node may still start there
		log := new(clustertest.LogBuffer)
		n := startNodeWithLogBuffer(t, cfg, log)
		clustertest.Eventually(t, "a warning", func() bool { return log.Has("this is the wrong port") })
		select {
		case err := <-n.bootstrapper.Failed:
			t.Errorf("the join failed: %v", err)
		default:
		}
	})
}
