package envelope

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// smallCluster is three nodes with little memory, which a test takes through phases.
type smallCluster struct {
	*testing.T
	cluster *harness.Cluster
	pids    [3]atomic.Int64
	peak    atomic.Int64  // of any node's memory, in the current phase
	pastCPU time.Duration // of the nodes that were killed
}

func startSmallCluster(t *testing.T) *smallCluster {
	c := &smallCluster{T: t}
	c.cluster = harness.New(t, len(c.pids), "--disk-ballast", "1MiB")
	for i := range c.pids {
		c.cluster.Node(i + 1).Env(fmt.Sprint("WARREN_TOTAL_MEMORY=", memoryLimit))
		c.startNode(i + 1)
	}
	c.cluster.WaitReady()

	var watcher sync.WaitGroup
	watcher.Go(func() { c.watchMemory(t.Context()) })
	t.Cleanup(watcher.Wait)
	return c
}

func (c *smallCluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *smallCluster) channel() *amqp091.Channel { return client.Channel(c, c.cluster.Node(1).URL()) }

func (c *smallCluster) startNode(i int) {
	c.cluster.Node(i).Start()
	c.pids[i-1].Store(int64(c.cluster.Node(i).PID()))
}

func (c *smallCluster) killNode(i int) {
	c.pastCPU += harness.CPUTime(int(c.pids[i-1].Swap(0)))
	c.cluster.Node(i).Kill()
}

func (c *smallCluster) watchMemory(ctx context.Context) {
	for sleep(ctx, memoryPeriod) {
		for i := range c.pids {
			c.peak.Store(max(c.peak.Load(), harness.Memory(int(c.pids[i].Load()), "RssAnon")))
		}
	}
}

// cpuTime returns what all nodes have used so far.
func (c *smallCluster) cpuTime() time.Duration {
	total := c.pastCPU
	for i := range c.pids {
		total += harness.CPUTime(int(c.pids[i].Load()))
	}
	return total
}

func (c *smallCluster) phase(name string, run func()) {
	start, startCPU := time.Now(), c.cpuTime()
	run()

	peak := c.peak.Swap(0)
	c.Logf("%s: %.0f s, %.1f s of CPU, %d MiB", name, time.Since(start).Seconds(), (c.cpuTime() - startCPU).Seconds(), peak>>20)
	if peak > memoryLimit {
		c.Errorf("while %s, a node used more than %d MiB", name, memoryLimit>>20)
	}
}
