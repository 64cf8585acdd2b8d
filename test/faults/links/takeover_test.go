package links

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// gapMax is the longest allowed pause in deliveries. It is generous, for busy machines, but shorter than the
// 10 s after which an unresponsive node counts as down, so a takeover that waits for that timeout fails. The
// target is 3 s, which node/links tests on a simulated clock.
const gapMax = 8 * time.Second

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// The test kills the shovel's node twice. In the first round that node also leads the source queue. In the
// second round it leads all groups, including the metadata group.
func TestShovelSurvivesNodeKill(t *testing.T) {
	source, destination := harness.Start(t, 3), harness.Start(t, 1, "--join", "")
	received := startConsumer(t, destination.Node(1).URL())
	must(client.Channel(t, source.Node(1).URL()).QueueDeclare("in", true, false, false, false, nil))
	setShovel(source.Node(1), destination.Node(1).URL())

	sent := 0
	for _, leadsAll := range []bool{false, true} {
		owner := awaitShovelOwner(t, source)
		others := []*harness.Node{source.Node(owner%3 + 1), source.Node((owner+1)%3 + 1)}
		if leadsAll {
			for _, command := range []string{"drain", "revive"} {
				must(others[0].Ctl(command))
				must(others[1].Ctl(command))
			}
		}
		stop := startPublisher(t, others[0].URL(), sent)
		received.awaitCount(t, sent+500)
		role := metadataRole(source, owner)
		received.takeMaxGap()
		source.Node(owner).Kill()
		awaitShovelOwner(t, source)
		received.awaitCount(t, received.count()+500)
		sent = stop()
		received.awaitCount(t, sent)
		gap := received.takeMaxGap()
		t.Logf("kill -9 of the shovel's node, %s: messages stopped for %v", role, gap.Round(time.Millisecond))
		if gap > gapMax {
			t.Errorf("gap exceeds the limit of %v", gapMax)
		}
		if !leadsAll {
			source.Node(owner).Start()
			source.WaitReady()
		}
	}
	received.checkExactlyOnce(t, sent)
}

// setShovel sets a shovel from the local queue "in" to the queue "out" at a URI.
func setShovel(n *harness.Node, destURI string) {
	must(n.Ctl("set_parameter", "shovel", "s", shovelTo(destURI)))
}

func shovelTo(destURI string) string {
	return fmt.Sprintf(`{"src-uri": "amqp://", "src-queue": "in", "dest-uri": %q, "dest-queue": "out"}`, destURI)
}

func awaitShovelOwner(t *testing.T, c *harness.Cluster) int { return awaitOwnerOf(t, c, "s") }

// awaitOwnerOf waits until a shovel runs on a live node, and returns that node's number.
func awaitOwnerOf(t *testing.T, c *harness.Cluster, name string) (owner int) {
	type status struct{ Name, Node, State string }
	var out string
	harness.Await(t, "the shovel runs", func() bool {
		var shovels []status
		out, _ = c.Node(c.Running()[0]).Ctl("shovel_status", "name", "node", "state", "last_error", "--formatter", "json")
		err := json.Unmarshal([]byte(out), &shovels)
		shovels = slices.DeleteFunc(shovels, func(s status) bool { return s.Name != name })
		if err != nil || len(shovels) != 1 || shovels[0].State != "running" {
			return false
		}
		for _, i := range c.Running() {
			if strings.HasSuffix(shovels[0].Node, c.Node(i).Name()) {
				owner = i
			}
		}
		return owner != 0
	}, func() string { return out })
	return owner
}

func metadataRole(c *harness.Cluster, node int) string {
	status, err := c.Status(node)
	if err != nil {
		return "whose role is unknown"
	}
	for _, m := range status.Members {
		if m.ID == status.Groups[0].Leader && m.Name == c.Node(node).Name() {
			return "the metadata leader"
		}
	}
	return "a metadata follower"
}

// startPublisher publishes consecutive numbers, starting at first, in confirmed batches. stop ends publishing and
// returns the next unpublished number.
func startPublisher(t *testing.T, url string, first int) (stop func() int) {
	ch, next := client.Channel(t, url), first
	must(0, ch.Confirm(false))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			var batch []*amqp091.DeferredConfirmation
			for ; len(batch) < 50; next++ {
				m := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(strconv.Itoa(next))}
				batch = append(batch, must(ch.PublishWithDeferredConfirm("", "in", true, false, m)))
			}
			for _, confirmation := range batch {
				if !confirmation.Wait() && ctx.Err() == nil {
					t.Error("a message was not confirmed")
					return
				}
			}
		}
	})
	return func() int {
		cancel()
		wg.Wait()
		return next
	}
}

type deliveryCounter struct {
	mu           sync.Mutex
	copies       map[string]int // by body
	lastDelivery time.Time
	maxGap       time.Duration // the longest interval between two messages
}

func startConsumer(t *testing.T, url string) *deliveryCounter {
	c, ch := &deliveryCounter{copies: map[string]int{}}, client.Channel(t, url)
	must(ch.QueueDeclare("out", true, false, false, false, nil))
	deliveries := must(ch.Consume("out", "", true, false, false, false, nil))
	go func() { // ends with the connection
		for d := range deliveries {
			c.mu.Lock()
			c.copies[string(d.Body)]++
			c.maxGap, c.lastDelivery = max(c.maxGap, time.Since(c.lastDelivery)), time.Now()
			c.mu.Unlock()
		}
	}()
	return c
}

func (c *deliveryCounter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.copies)
}

func (c *deliveryCounter) awaitCount(t *testing.T, count int) {
	t.Helper()
	harness.Await(t, fmt.Sprintf("%d messages have arrived", count), func() bool { return c.count() >= count }, func() string { return fmt.Sprint(c.count()) })
}

// takeMaxGap returns the longest gap since its last call.
func (c *deliveryCounter) takeMaxGap() (gap time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	gap, c.maxGap = c.maxGap, 0
	return gap
}

func (c *deliveryCounter) checkExactlyOnce(t *testing.T, sent int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mismatches := 0
	for i := range sent {
		if c.copies[strconv.Itoa(i)] != 1 {
			mismatches++
		}
	}
	t.Logf("%d messages were confirmed", sent)
	if mismatches > 0 {
		t.Errorf("%d messages were lost or duplicated", mismatches)
	}
}
