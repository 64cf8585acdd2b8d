package chaos

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/harness/nemesis"
	"warren/test/harness/past"
)

// When a node's disk is full, its alarm blocks publishers but not consumers until space is freed.
func TestFullDiskBlocksOnlyPublishers(t *testing.T) {
	t.Parallel()
	const backlog = 300
	c := harness.New(t, 3)
	node := c.Node(1)
	disk := nemesis.SmallDisk(t, node.Dir())
	for i := range 3 {
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	var faultRecord past.Record // the node may refuse operations other than publishing and consuming
	faultRecord.AddEvent("its disk is about to be full", []past.Condition{0, past.Draining}, nil)
	w := load.NewWorkload(t, []string{node.URL()}, &faultRecord, "chaos.full.", 0)
	flows := []load.Flow{{Queue: "q", Period: 10 * time.Millisecond, Prefetch: 50, Backlog: true}}
	if err := w.Declare(flows); err != nil {
		t.Fatal(err)
	}
	w.Begin(flows)
	awaitConfirms := func(count int, phase string) {
		t.Helper()
		since := time.Now()
		harness.Await(t, "messages are confirmed, "+phase, func() bool { return w.ConfirmedSince("q", since) >= count }, nil)
	}
	awaitConfirms(backlog, "before the disk is full")

	notifyConn := load.Connect(t, node.URL(), load.DefaultHeartbeat)
	awaitBlocked := watchBlocking(t, notifyConn)
	ballast := filepath.Join(node.Dir(), "ballast")
	if _, err := os.Stat(ballast); err != nil {
		t.Error(err)
	}
	disk.Fill()
	awaitBlocked(true)
	harness.Await(t, "the ballast is released", func() bool { _, err := os.Stat(ballast); return err != nil }, nil)
	disk.Fill() // fill the space that the ballast freed
	w.ConsumeBacklogs()
	harness.Await(t, "consumers drain the queue while the disk is full", func() bool { missing, _ := w.Outstanding(); return missing == 0 }, nil)

	disk.Free()
	awaitBlocked(false)
	awaitConfirms(backlog, "after space is freed")
	w.StopPublishing()
	w.Drain(func() (api.Status, error) { return c.Status(1) })
	w.StopConsuming()
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.Check(flows, func(*load.Message, *load.Delivery, *load.Delivery) bool { return true })
	w.Report(t)
	harness.Await(t, "the ballast is restored", func() bool { _, err := os.Stat(ballast); return err == nil }, nil)
}

// watchBlocking returns a function that waits for connection.blocked if active is set, and otherwise for
// connection.unblocked. While it waits for connection.blocked, it publishes, because only publishers are
// notified.
func watchBlocking(t *testing.T, conn *amqp091.Connection) (awaitBlocked func(active bool)) {
	t.Helper()
	blocked := conn.NotifyBlocked(make(chan amqp091.Blocking, 8))
	ch := load.ChannelOn(t, conn)
	return func(active bool) {
		t.Helper()
		harness.Await(t, "a blocked or unblocked notification arrives", func() bool { // the node checks its disk periodically
			if active {
				if err := ch.Publish("", "nowhere", false, false, amqp091.Publishing{}); err != nil {
					t.Fatal(err)
				}
			}
			select {
			case notice := <-blocked:
				if notice.Active != active {
					t.Fatalf("unexpected notification: blocked = %v", notice.Active)
				}
				return true
			default:
				return false
			}
		}, nil)
	}
}
