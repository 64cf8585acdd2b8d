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

// The disk of one node is full. Its alarm keeps publishers waiting, and
// consumers go on, until there is room again.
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
	var refusing past.Record // the node may end what its clients do, but for publishing and consuming
	refusing.Note("its disk is about to be full", []past.Condition{0, past.Resting}, nil)
	w := load.NewWorld(t, []string{node.URL()}, &refusing, "chaos.full.", 0)
	flows := []load.Flow{{Queue: "q", Period: 10 * time.Millisecond, Prefetch: 50, Stock: true}}
	if err := w.Declare(flows); err != nil {
		t.Fatal(err)
	}
	w.Begin(flows)
	awaitConfirms := func(count int, when string) {
		t.Helper()
		since := time.Now()
		harness.Await(t, "messages are confirmed, "+when, func() bool { return w.ConfirmedSince("q", since) >= count }, nil)
	}
	awaitConfirms(backlog, "before the disk is full")

	watcher := load.Connect(t, node.URL(), load.HeartbeatUsual)
	awaitBlocked := watchBlocking(t, watcher)
	ballast := filepath.Join(node.Dir(), "ballast")
	if _, err := os.Stat(ballast); err != nil {
		t.Error(err)
	}
	disk.Fill()
	awaitBlocked(true)
	harness.Await(t, "the ballast is let go of", func() bool { _, err := os.Stat(ballast); return err != nil }, nil)
	disk.Fill() // what that has left, too
	w.Sell()
	harness.Await(t, "consumers get what there is, while the disk is full", func() bool { missing, _ := w.Outstanding(); return missing == 0 }, nil)

	disk.Free()
	awaitBlocked(false)
	awaitConfirms(backlog, "once there is room again")
	w.StopPublishing()
	w.Drain(func() (api.Status, error) { return c.Status(1) })
	w.StopConsuming()
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.Check(flows, func(*load.Message, *load.Delivery, *load.Delivery) bool { return true })
	w.Report(t)
	harness.Await(t, "the ballast is there again", func() bool { _, err := os.Stat(ballast); return err == nil }, nil)
}

// watchBlocking has a client publish, and returns what waits until it is told that it has to wait,
// or may go on.
func watchBlocking(t *testing.T, conn *amqp091.Connection) (awaitBlocked func(active bool)) {
	t.Helper()
	blocked := conn.NotifyBlocked(make(chan amqp091.Blocking, 8))
	ch := load.ChannelOn(t, conn)
	return func(active bool) {
		t.Helper()
		harness.Await(t, "who publishes is told what its node does", func() bool { // it looks at its disk now and then
			if active {
				if err := ch.Publish("", "nowhere", false, false, amqp091.Publishing{}); err != nil {
					t.Fatal(err)
				}
			}
			select {
			case notice := <-blocked:
				if notice.Active != active {
					t.Fatalf("told that it has to wait: %v", notice.Active)
				}
				return true
			default:
				return false
			}
		}, nil)
	}
}
