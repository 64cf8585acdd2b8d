package ctl

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/management/command"
	"warren/node/settings"
	"warren/test/harness"
)

// writeHook calls a function for each write.
type writeHook func()

func (h writeHook) Write(b []byte) (int, error) {
	h()
	return len(b), nil
}

// startFirstOfTwo returns a new node that has passed check_running, and the function that starts its peer.
func startFirstOfTwo(t *testing.T) (first *singleNode, startSecond func()) {
	addresses := []string{harness.FreeAddress(t), harness.FreeAddress(t)}
	start := func(dir, name, address string) {
		startNode(t, dir, func(c *settings.Config) {
			c.Name, c.ClusterListen, c.Join, c.BootstrapExpect = name, address, addresses, 2
		})
	}
	first = &singleNode{t: t, dir: t.TempDir()}
	start(first.dir, "a", addresses[0])
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := command.Await(ctx, func() error {
		return run(ctx, "rabbitmq-diagnostics", []string{"--data-dir", first.dir, "check_running"}, nil, io.Discard, io.Discard)
	})
	if err != nil {
		t.Fatal(err)
	}
	return first, sync.OnceFunc(func() { start(t.TempDir(), "b", addresses[1]) })
}

func TestChecksOfNodeThatAwaitsPeers(t *testing.T) {
	n, _ := startFirstOfTwo(t)
	for _, line := range strings.Fields("ping status cluster_status node_health_check check_virtual_hosts check_alarms check_local_alarms") {
		n.ctl(line, 0, "")
	}
	n.ctl("is_running", 0, "waits for its peers")
	n.ctl("check_protocol_listener http", 0, "")
	n.ctl("check_protocol_listener amqp", 69, "found 1 of 2")
	n.ctl("check_port_connectivity", 69, "found 1 of 2")
	n.ctl("check_if_metadata_store_is_initialized", 69, "found 1 of 2")
	n.ctl("has_reached_target_cluster_size", 69, "")
	n.ctl("add_vhost shop --timeout 1", 69, "")
}

func TestCommandWaitsForNewCluster(t *testing.T) {
	n, startSecond := startFirstOfTwo(t)
	// The peer starts when the command says that it waits.
	if err := run(t.Context(), "rabbitmqctl", []string{"--data-dir", n.dir, "add_vhost", "shop"}, nil, io.Discard, writeHook(startSecond)); err != nil {
		t.Fatal(err)
	}
	n.ctl("list_vhosts", 0, "shop")
}
