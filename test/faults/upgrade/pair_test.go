package upgrade

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// TestLongRollingUpgradeOfAPair upgrades a standby and then its primary, node by node. Each message may travel only once.
func TestLongRollingUpgradeOfAPair(t *testing.T) {
	oldBinary, oldLevel := baseRelease(t)
	const backlog, messageBytes = 100, 100_000
	primary, standby := startCluster(t, oldBinary), startCluster(t, oldBinary)
	awaitLevel(t, primary, oldLevel)
	awaitLevel(t, standby, oldLevel)
	queues, published := []string{"quorum", "stream"}, 0
	publish := func(count, bytes int) {
		ch := connect(t, primary.Node(1).URL())
		for _, queue := range queues {
			publishNumbered(t, ch, queue, published, count, bytes)
		}
		published += count
		standby.WaitCaughtUp()
	}
	var traffic atomic.Int64
	standby.Follow(primary, countResponses(t, primary.HTTPAddresses(), &traffic))
	publish(backlog, messageBytes)
	firstCopy := traffic.Swap(0)

	for _, c := range []*harness.Cluster{standby, primary} {
		for i := 1; i <= 3; i++ {
			n := c.Node(i)
			n.Stop()
			n.SetExe(harness.Binary(t))
			n.Start()
			ctl(t, n, "await_startup")
			publish(1, 1)
		}
		awaitLevel(t, c, workingTreeLevel(t))
		publish(1, 1)
	}
	t.Logf("the first copy took %d bytes, and the upgrade %d", firstCopy, traffic.Load())
	if traffic.Load() > firstCopy/4 {
		t.Error("messages were copied again")
	}

	ctl(t, primary.Node(1), "standby", "handover")
	standby.WaitReady()
	for _, queue := range queues {
		checkNumbered(t, standby.Node(1), queue, published)
	}
}

// publishNumbered declares a queue that is named after its type, and publishes messages with consecutive IDs.
func publishNumbered(t *testing.T, ch *amqp091.Channel, queue string, first, count, bytes int) {
	if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-type": queue}); err != nil {
		t.Fatal(err)
	}
	for id := first; id < first+count; id++ {
		p := amqp091.Publishing{MessageId: strconv.Itoa(id), DeliveryMode: amqp091.Persistent, Body: make([]byte, bytes)}
		confirm, err := ch.PublishWithDeferredConfirm("", queue, true, false, p)
		if err != nil || !confirm.Wait() {
			t.Fatalf("message %d was not confirmed: %v", id, err)
		}
	}
}

func checkNumbered(t *testing.T, n *harness.Node, queue string, count int) {
	ch := connect(t, n.URL())
	if err := ch.Qos(count, 0, false); err != nil {
		t.Fatal(err)
	}
	var args amqp091.Table
	if queue == "stream" {
		args = amqp091.Table{streamOffsetHeader: "first"}
	}
	deliveries := consume(t, ch, queue, false, args)
	for id := range count {
		got := receive(t, deliveries).MessageId
		if got != strconv.Itoa(id) {
			t.Fatalf("%s has message %s in place of %d", queue, got, id)
		}
	}
}

// countResponses returns a proxy's address for each HTTP address. The proxies add their responses to bytes.
func countResponses(t *testing.T, addresses []string, bytes *atomic.Int64) (proxies []string) {
	for _, address := range addresses {
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
		proxy.ErrorLog = log.New(io.Discard, "", 0)
		proxy.ModifyResponse = func(r *http.Response) error {
			r.Body = countedBody{r.Body, bytes}
			return nil
		}
		server := httptest.NewServer(proxy)
		t.Cleanup(server.Close)
		proxies = append(proxies, server.Listener.Addr().String())
	}
	return proxies
}

type countedBody struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(int64(n))
	return n, err
}
