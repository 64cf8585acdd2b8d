package durability

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/tuning"
	"warren/node/nodetest"
	"warren/node/settings"
)

const (
	transientMemory    = 64 << 10
	transientBodyBytes = 10_000
	transientDiskBytes = 100 << 30
	transientDiskLimit = 1 << 30
)

// transientConfig returns a node whose transient queues have little memory, and the free space of its disk.
func transientConfig(t *testing.T) (settings.Config, *atomic.Uint64) {
	cfg, free := nodetest.SingleNodeConfig(t, "one"), new(atomic.Uint64)
	free.Store(transientDiskBytes)
	cfg.DiskFreeLimitBytes = transientDiskLimit
	cfg.Tuning.Limits = tuning.Limits{BodyMemoryBytes: transientMemory, ChunkBytes: transientBodyBytes}
	cfg.Tuning.DiskSpace = func() (uint64, uint64) { return free.Load(), transientDiskBytes }
	return cfg, free
}

// fillTransient publishes 100 messages to each exclusive queue, taking the queues in turn.
func fillTransient(t *testing.T, ch *amqp091.Channel, queues ...string) {
	t.Helper()
	for _, queue := range queues {
		_, err := ch.QueueDeclare(queue, false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
	}
	for range 100 {
		for _, queue := range queues {
			nodetest.Publish(t, ch, queue, strings.Repeat("x", transientBodyBytes))
		}
	}
}

func awaitTransientPageOut(t *testing.T, n *nodetest.Node) {
	t.Helper()
	nodetest.Await(t, "the queues to be paged out", func() bool { return n.TransientPager.Stats().HotBytes <= transientMemory })
}

func TestStartAndStopDeleteTransientFiles(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, _ := transientConfig(t)
		dir := filepath.Join(cfg.DataDir, "transient")
		wantNoDir := func(when string) {
			if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the directory exists after the %s (error %v)", when, err)
			}
		}
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		_, err := ch.QueueDeclare("q", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.Publish(t, ch, "q", strings.Repeat("x", 2*transientMemory))
		awaitTransientPageOut(t, n)
		n.Stop()
		wantNoDir("stop")

		nodetest.MustSucceed(t, os.Mkdir(dir, 0o700))
		nodetest.MustSucceed(t, os.WriteFile(filepath.Join(dir, "left-by-a-crash.seg"), nil, 0o600))
		nodetest.Start(t, cfg).AwaitReady()
		wantNoDir("start")
	})
}

func TestTransientQueueThatKeepsUpNeedsNoDisk(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, _ := transientConfig(t)
		n := nodetest.Start(t, cfg).AwaitReady()
		ch, body := n.Channel(), strings.Repeat("x", transientBodyBytes)
		nodetest.Declare(t, ch, "durable")
		_, err := ch.QueueDeclare("transient", false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
		deliveries := nodetest.ConsumeWithPrefetch(t, ch, "transient", 10)

		for range 100 {
			nodetest.Publish(t, ch, "durable", body)
			nodetest.Publish(t, ch, "transient", body)
			nodetest.MustSucceed(t, (<-deliveries).Ack(false))
		}
		if durable, transient := n.Pager.Stats().BytesOut, n.TransientPager.Stats().BytesOut; durable == 0 || transient > 0 {
			t.Errorf("%d durable and %d transient bytes were paged out, want only durable ones", durable, transient)
		}
	})
}

func TestTransientQueuesLeaveTheLastDiskSpace(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, free := transientConfig(t)
		free.Store(transientDiskLimit + 512<<10)
		n := nodetest.Start(t, cfg).AwaitReady()
		fillTransient(t, n.Channel(), "q")
		nodetest.PassTime(t, 5*time.Second)
		if _, alarm := n.Alarm.Raised(); alarm || n.TransientPager.ScratchBytes() > 0 {
			t.Errorf("disk alarm = %v, with %d bytes of files; want neither", alarm, n.TransientPager.ScratchBytes())
		}

		free.Store(transientDiskBytes)
		awaitTransientPageOut(t, n)
	})
}

func TestDiskAlarmFreesTheSpaceOfAPurgedTransientQueue(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, free := transientConfig(t)
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		fillTransient(t, ch, "kept", "purged") // they share a file
		awaitTransientPageOut(t, n)
		before := n.TransientPager.ScratchBytes()

		free.Store(transientDiskLimit / 2)
		_, err := ch.QueuePurge("purged", false)
		nodetest.MustSucceed(t, err)
		nodetest.Await(t, "the file to be compacted", func() bool { return n.TransientPager.ScratchBytes() < before*2/3 })
		if got := nodetest.GetBody(t, ch, "kept"); len(got) != transientBodyBytes {
			t.Errorf("got a body of %d bytes, want %d", len(got), transientBodyBytes)
		}
	})
}

func TestPagedTransientQueueIsReportedAsOnDisk(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, _ := transientConfig(t)
		n := nodetest.Start(t, cfg).AwaitReady()
		fillTransient(t, n.Channel(), "q")
		awaitTransientPageOut(t, n)

		const onDiskMin = 100*transientBodyBytes - transientMemory
		if held := n.Reporter.OwnFigures().Held.Transient; held > transientMemory {
			t.Errorf("the memory breakdown has %d bytes of transient queues, want at most %d", held, transientMemory)
		}
		if s := n.Reporter.Stats(); s.TransientDiskBytes < onDiskMin || s.PagedOutBytes < onDiskMin {
			t.Errorf("%d bytes are on disk and %d were paged out, want at least %d", s.TransientDiskBytes, s.PagedOutBytes, onDiskMin)
		}
	})
}

func TestPageOutIsReportedAsBackgroundIO(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, _ := transientConfig(t)
		n := nodetest.Start(t, cfg).AwaitReady()
		metric := func(name string) uint64 {
			return nodetest.SumMetric(t, []*nodetest.Node{n}, "/metrics", name+`{kind="transient"}`)
		}

		fillTransient(t, n.Channel(), "q")
		awaitTransientPageOut(t, n)

		const onDiskMin = 100*transientBodyBytes - transientMemory
		written, unflushed := metric("warren_background_written_bytes_total"), metric("warren_background_unflushed_bytes")
		if written < onDiskMin || unflushed < onDiskMin {
			t.Errorf("%d bytes were written and %d are unflushed, want at least %d", written, unflushed, onDiskMin)
		}

		nodetest.PassTime(t, time.Minute)
		if left := metric("warren_background_unflushed_bytes"); left >= unflushed {
			t.Errorf("%d of %d bytes are still unflushed after a minute", left, unflushed)
		}
	})
}
