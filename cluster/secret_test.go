package cluster

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/port"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/cluster/transport"
)

// For every role, the node must close the connection or respond with an error, and keep running.
func TestGarbageAfterValidHello(t *testing.T) {
	n := startNode(t, loopbackConfig(t), nil)
	f := n.waitFormed(t)
	garbage := [][]byte{
		nil,
		{0xff, 0xff, 0xff, 0xff},
		bytes.Repeat([]byte{0xff}, 4096),
		make([]byte, 4096),
		append([]byte{0, 0, 0, 3, rpc.TypeAppend, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, 1, 2, 3),
		append([]byte{0, 0, 0, 3, rpc.TypeInstall, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 0}, 1, 2, 3),
		append([]byte{0, 0, 0, 3, rpc.TypeCall, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, rpc.KindPrepare.Number(), 0, 0, 0, 0, 0, 0, 0, 0}, 1, 2, 3),
		{0, 0, 0, 0, rpc.TypeCall, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, rpc.KindAdmit.Number(), 0, 0, 0, 0, 0, 0, 0, 0},
	}
	tr := n.newTransport(5, new(transport.Health), time.Time{}, clustertest.Snapshots(t), raftgroup.Options{})
	defer tr.Close()
	for r := port.RoleControl; r < port.RoleEnd; r++ {
		for _, g := range garbage {
			h := port.Hello{Role: r, ID: clustertest.NodeA, ClusterID: f.ClusterID}.Append(nil)
			if resp := clustertest.RoundTrip(t, n.Advertised(), append(h, g...)); len(resp) < 44 || resp[5] != 0 { // the response to a valid hello
				t.Errorf("%s: response = %q", r, resp)
			}
		}
	}
}

func TestClusterFormsOverTLS(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, func(c *Config) { c.Secret = clustertest.SecretA })
		waitConnected(t, nodes)
		big := bytes.Repeat([]byte("x"), 3<<20)
		nodes[0].Send(nodes[1].id, slices.Clone(big))
		clustertest.Eventually(t, "a frame over TLS", func() bool { return nodes[1].rec.frameCount(nodes[0].id) == 1 })
		nodes[1].rec.mu.Lock()
		if !bytes.Equal(nodes[1].rec.frames[nodes[0].id][0], big) {
			t.Error("the frame was corrupted")
		}
		nodes[1].rec.mu.Unlock()
		groups, _ := openGroups(t, nodes, 1)
		commitEntries(t, groups[waitForLeader(t, nodes, groups, 0)][0], 100)
	})
}

func TestSecretMismatchLoggedOnBothSides(t *testing.T) {
	for _, c := range []struct {
		name                       string
		clientSecret, serverSecret []byte
		clientLog                  string
		serverLog                  string
	}{
		{"different secrets", clustertest.SecretB, clustertest.SecretA, "secret mismatch", "cluster secret"},
		{"only the server has a secret", nil, clustertest.SecretA, "secret mismatch", "uses a cluster secret, but the peer does not"},
		{"only the client has a secret", clustertest.SecretA, nil, "secret mismatch", "uses a cluster secret"},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				cfg := loopbackConfig(t)
				cfg.Secret = c.serverSecret
				serverLog := new(clustertest.LogBuffer)
				server := startNodeWithLogBuffer(t, cfg, serverLog)
				server.waitFormed(t)
				cfg = loopbackConfig(t)
				cfg.Secret, cfg.Join = c.clientSecret, []string{server.Advertised()}
				clientLog := new(clustertest.LogBuffer)
				client := startNodeWithLogBuffer(t, cfg, clientLog)
				clustertest.Eventually(t, "both nodes log the mismatch", func() bool { return clientLog.Has(c.clientLog) && serverLog.Has(c.serverLog) })
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				if _, err := client.WaitFormed(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("WaitFormed = %v, want a timeout", err)
				}
				if len(client.Members()) != 1 || len(server.Members()) != 1 {
					t.Error("the nodes see each other")
				}
			})
		})
	}
}
