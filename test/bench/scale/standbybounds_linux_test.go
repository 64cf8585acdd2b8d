package scale

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	smallNodeMemory    = 256 << 20
	memorySamplePeriod = 50 * time.Millisecond

	copiedMegabytesEnv, defaultCopiedMegabytes = "MEGABYTES", 100
	copiedBodyBytes                            = 4000
	fewQueues                                  = 20
)

// startSmallCluster starts nodes that have smallNodeMemory.
func startSmallCluster(t *testing.T, size int) *harness.Cluster {
	config := filepath.Join(t.TempDir(), "warren.conf")
	if err := os.WriteFile(config, fmt.Appendf(nil, "total_memory_available_override_value = %d\n", smallNodeMemory), 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.New(t, size, append(nodeFlags(), "--config", config, "--disk-ballast", "1MiB")...)
	for i := range size {
		if size == 1 {
			c.Node(1).Flags("--join", "")
		}
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	return c
}

// checkMemoryDuring returns the most anonymous memory that a node uses while work runs. It must fit a small node.
func checkMemoryDuring(t *testing.T, c *harness.Cluster, work func()) (peak int64) {
	t.Helper()
	peak = slices.Max(sampleDuring(memorySamplePeriod, func() (largest int64) {
		for _, i := range c.Running() {
			largest = max(largest, harness.Memory(c.Node(i).PID(), "RssAnon"))
		}
		return largest
	}, work))
	if peak > smallNodeMemory {
		t.Errorf("a node used %d MiB, want at most %d", peak>>20, smallNodeMemory>>20)
	}
	return peak
}

// makeFirstCopy reports the time and the memory that a first copy takes.
func makeFirstCopy(t *testing.T, primary, standby *harness.Cluster) {
	begin := time.Now()
	var standbyPeak int64
	primaryPeak := checkMemoryDuring(t, primary, func() {
		standbyPeak = checkMemoryDuring(t, standby, func() {
			standby.Follow(primary, primary.HTTPAddresses())
			standby.WaitCaughtUp()
		})
	})
	t.Logf("first copy in %.1f s; peak memory of a node: primary %d MiB, standby %d MiB", time.Since(begin).Seconds(), primaryPeak>>20, standbyPeak>>20)
}

func failOver(primary, standby *harness.Cluster) {
	for _, i := range primary.Running() {
		primary.Node(i).Kill()
	}
	standby.Node(1).MustCtl("standby", "promote")
}

// fillQueue declares a queue, and publishes numbered messages.
func fillQueue(t *testing.T, c *harness.Cluster, queue string, count int) {
	p, body := newPublisher(t, c.Node(1).URL()), make([]byte, copiedBodyBytes)
	load.Declare(t, p.ch, queue, nil)
	for i := range count {
		p.publish("", queue, i, amqp091.Publishing{Body: body})
	}
	p.awaitAllConfirms()
}

// drainQueue consumes the messages of fillQueue, and checks their order.
func drainQueue(t *testing.T, c *harness.Cluster, queue string, count int) {
	ch := openChannel(t, c.Node(1).URL())
	defer ch.Close()
	consumeInOrder(t, ch, queue, count, copiedBodyBytes, func(int) {})
}

func TestStandbyBoundsWithABacklog(t *testing.T) {
	primary, standby := startSmallCluster(t, 1), startSmallCluster(t, 1)
	count := envInt(copiedMegabytesEnv, defaultCopiedMegabytes) * (1e6 / copiedBodyBytes)
	fillQueue(t, primary, "deep", count)
	makeFirstCopy(t, primary, standby)
	checkMemoryDuring(t, standby, func() {
		failOver(primary, standby)
		drainQueue(t, standby, "deep", count)
	})
}

// Each queue has a binding and a message. An idle cluster has costs without a standby too, so both are reported.
func TestStandbyBoundsWithManyQueues(t *testing.T) {
	for _, count := range []int{fewQueues, envInt(queuesEnv, defaultQueues)} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			primary, standby := startSmallCluster(t, nodes), startSmallCluster(t, nodes)
			primary.Node(1).MustCtl("import_definitions", "--timeout", "600", writeDefinitionsFile(t, count))
			p := newPublisher(t, primary.Node(1).URL())
			for i := range count {
				p.publish("amq.direct", queueName(i), i, amqp091.Publishing{Body: make([]byte, 100)})
			}
			p.awaitAllConfirms()
			alone := idleCost(t, primary)
			makeFirstCopy(t, primary, standby)
			t.Logf("idle CPU time per second: primary alone %v, primary %v, standby %v", alone, idleCost(t, primary), idleCost(t, standby))

			checkMemoryDuring(t, standby, func() {
				failOver(primary, standby)
				ch := openChannel(t, standby.Node(1).URL())
				for i := count - 1; i >= 0; i -= 1 + count/200 {
					d, _, err := ch.Get(queueName(i), true)
					if err != nil || sequenceOf(d.Body) != i {
						t.Fatalf("%s has message %d, want %d: %v", queueName(i), sequenceOf(d.Body), i, err)
					}
				}
			})
		})
	}
}

// idleCost returns the CPU time that all nodes use in a second. It takes the median of several periods, which
// omits the snapshots and collections that follow earlier work.
func idleCost(t *testing.T, c *harness.Cluster) time.Duration {
	const periods = 3
	var shares []float64
	for range periods {
		used := newMeter(t, c).cpuUtilization(loadTime(t))
		shares = append(shares, used[0]+used[1]+used[2])
	}
	slices.Sort(shares)
	return time.Duration(shares[periods/2] * float64(time.Second)).Round(time.Millisecond)
}

// The standby freezes in the middle of a round, for which the primary keeps a backlog on disk.
func TestStandbyBoundsWhileFrozen(t *testing.T) {
	const (
		backlog, passing, passes = 250_000, 100_000, 4 // messages: 1 GB, and then 400 MB at a time
		diskMax                  = 512 << 20           // the log's files, and what is too little for a snapshot
	)
	primary, standby := startSmallCluster(t, 1), startSmallCluster(t, 1)
	fillQueue(t, primary, "deep", backlog)
	standby.Follow(primary, primary.HTTPAddresses())
	empty := harness.DiskUsage(standby.Node(1).Dir())
	harness.Await(t, "the standby stores messages", func() bool { return harness.DiskUsage(standby.Node(1).Dir()) > empty+128<<20 }, nil)
	standby.Node(1).Pause()

	drainQueue(t, primary, "deep", backlog)
	disk := func() int64 { return harness.DiskUsage(primary.Node(1).Dir()) }
	for range passes {
		peak := checkMemoryDuring(t, primary, func() {
			fillQueue(t, primary, "deep", passing)
			drainQueue(t, primary, "deep", passing)
		})
		t.Logf("peak memory %d MiB, disk %d MiB", peak>>20, disk()>>20)
	}
	harness.Await(t, "the primary frees its disk", func() bool { return disk() <= diskMax }, func() string { return fmt.Sprint(disk()>>20, " MiB") })
	t.Logf("disk in the end %d MiB", disk()>>20)

	const remaining = 1000
	fillQueue(t, primary, "deep", remaining)
	standby.Node(1).Resume()
	standby.WaitCaughtUp()
	failOver(primary, standby)
	drainQueue(t, standby, "deep", remaining)
}
