package durability

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/mq"
	"warren/node/groups"
	"warren/node/nodetest"
)

// bitrotTrials returns the number of trials. Set TRIALS for a longer run.
func bitrotTrials() int {
	if n, err := strconv.Atoi(os.Getenv("TRIALS")); err == nil && n > 0 {
		return n
	}
	return 2
}

const (
	bitrotQueues  = 3
	bitrotBacklog = 900 // minimum number of 1 KiB messages per queue; more than fits in memory
)

// bitrotCluster is a three-node cluster whose files are corrupted.
type bitrotCluster struct {
	t     *testing.T
	rnd   *rand.Rand
	nodes []*nodetest.Node
	// For each queue: the next message expected from it, and the number of confirmed messages.
	nextExpected, confirmedCount [bitrotQueues]int
	rebuilds                     uint64 // replicas rebuilt by nodes that have since stopped
}

func TestFlippedBitsInEveryFileOfANodeLoseNothing(t *testing.T) {
	longtest.Require(t, "restarts the nodes of a cluster repeatedly")
	nodetest.RunSimulated(t, func(t *testing.T) {
		seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
		if err != nil {
			seed = rand.Uint64()
		}
		t.Logf("seed %d", seed)
		r := &bitrotCluster{t: t, rnd: rand.New(rand.NewPCG(seed, 0))}
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 2, 1<<20
		one := nodetest.Start(t, cfg).AwaitReady()
		r.nodes = []*nodetest.Node{one, nodetest.Start(t, nodetest.JoinConfig(t, "two", one)), nodetest.Start(t, nodetest.JoinConfig(t, "three", one))}
		for id := range mq.GroupID(cfg.Groups + 1) {
			nodetest.Await(t, "three voters", func() bool { return len(nodetest.Voters(t, r.nodes, id)) == 3 })
		}
		for _, n := range r.nodes {
			n.AwaitReady()
		}
		ch := one.Channel()
		for q := range bitrotQueues {
			nodetest.Declare(t, ch, bitrotQueueName(q))
		}
		r.publish(one, bitrotBacklog)
		for trial := range bitrotTrials() {
			r.runTrial(trial)
		}
		for q := range bitrotQueues {
			r.consume(r.nodes[r.rnd.IntN(3)], q, r.confirmedCount[q]-r.nextExpected[q])
			inspectCh := r.nodes[0].Channel()
			nodetest.Await(t, bitrotQueueName(q)+" to be empty", func() bool { // the last acknowledgement may be in flight
				m, err := inspectCh.QueueDeclarePassive(bitrotQueueName(q), true, false, false, false, nil)
				return err == nil && m.Messages == 0
			})
		}
		for _, n := range r.nodes {
			r.rebuilds += n.Groups.Rebuilds()
		}
		t.Logf("%d replicas were rebuilt", r.rebuilds)
	})
}

func bitrotQueueName(q int) string { return fmt.Sprintf("rot.%d", q) }

// bitrotBody returns the unique body of message n of a queue.
func bitrotBody(q, n int) []byte {
	b := fmt.Appendf(nil, "%d %d ", q, n)
	r := rand.New(rand.NewPCG(uint64(q), uint64(n)))
	for len(b) < 1024 {
		b = append(b, byte('a'+r.IntN(26)))
	}
	return b
}

// runTrial corrupts one node while it is stopped, restarts it, and waits until it is healthy.
func (r *bitrotCluster) runTrial(trial int) {
	victim := r.rnd.IntN(3)
	n := r.nodes[victim]
	for _, g := range n.Groups.All() {
		if r.rnd.IntN(2) == 0 {
			if err := g.Snapshot(r.t.Context()); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	r.publish(r.nodes[r.rnd.IntN(3)], 1+r.rnd.IntN(60))
	n.Stop()
	r.rebuilds += n.Groups.Rebuilds()
	corruptedFiles := r.flipBits(n.Config.DataDir)
	other := r.nodes[(victim+1)%3]
	r.publish(other, 1+r.rnd.IntN(30))

	cfg := *n.Config
	cfg.Join = []string{other.Address(), r.nodes[(victim+2)%3].Address()}
	cfg.ClusterListen = "127.0.0.1:0"
	restartedAt := time.Now()
	n = nodetest.Start(r.t, cfg)
	r.nodes[victim] = n
	defer func() {
		if r.t.Failed() {
			r.t.Logf("trial %d, the node is %s: %v", trial, cfg.Name, n.Reporter.Ready())
		}
	}()
	r.awaitReady()
	for id := range mq.GroupID(3) {
		if g := n.Groups.Get(id); g == nil || g.Damaged() != nil || g.IsRebuilding() {
			r.t.Fatalf("trial %d: group %d of a node that is ready is not healthy", trial, id)
		}
	}
	r.t.Logf("trial %d: bits flipped in %d files of %s; ready after %v, %d replicas rebuilt", trial, corruptedFiles, cfg.Name,
		time.Since(restartedAt).Round(time.Millisecond), n.Groups.Rebuilds())
	r.transferLeadershipTo(n)
	for q := range bitrotQueues {
		r.consume(r.nodes[r.rnd.IntN(3)], q, r.rnd.IntN(max(1, r.confirmedCount[q]-r.nextExpected[q]-bitrotBacklog/2)))
		for r.confirmedCount[q]-r.nextExpected[q] < bitrotBacklog {
			r.publish(n, 100)
		}
	}
}

// AwaitReady waits until every node is ready.
func (r *bitrotCluster) awaitReady() {
	r.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(4 * nodetest.WaitTimeout); ; <-tick.C {
		var notReadyErr error
		for _, n := range r.nodes {
			notReadyErr = errors.Join(notReadyErr, n.Reporter.Ready())
		}
		if notReadyErr == nil {
			return
		}
		if time.Now().After(end) {
			r.t.Fatalf("not ready: %v", notReadyErr)
		}
	}
}

// flipBits flips one bit in every file below dir. Half of the time it picks a byte before the trailing zeros,
// because most of a log file is not written yet.
func (r *bitrotCluster) flipBits(dir string) (files int) {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil || len(b) == 0 {
			return err
		}
		offset := r.rnd.IntN(len(b))
		if used := len(bytes.TrimRight(b, "\x00")); used > 0 && r.rnd.IntN(2) == 0 {
			offset = r.rnd.IntN(used)
		}
		bit := byte(1) << r.rnd.IntN(8)
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt([]byte{b[offset] ^ bit}, int64(offset))
		files++
		return errors.Join(err, f.Close())
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return files
}

func (r *bitrotCluster) publish(n *nodetest.Node, count int) {
	r.t.Helper()
	ch := n.Channel()
	defer ch.Close()
	for q := range bitrotQueues {
		var last *amqp091.DeferredConfirmation
		for range count {
			d, err := ch.PublishWithDeferredConfirm("", bitrotQueueName(q), true, false, amqp091.Publishing{
				DeliveryMode: amqp091.Persistent, Body: bitrotBody(q, r.confirmedCount[q]),
			})
			if err != nil {
				r.t.Fatal(err)
			}
			r.confirmedCount[q]++
			last = d
			if r.confirmedCount[q]%200 == 0 {
				r.awaitConfirm(last)
			}
		}
		r.awaitConfirm(last)
	}
}

func (r *bitrotCluster) awaitConfirm(d *amqp091.DeferredConfirmation) {
	r.t.Helper()
	if ok, err := d.WaitContext(r.t.Context()); err != nil || !ok {
		r.t.Fatalf("not confirmed: %v", err)
	}
}

// consume consumes the next messages of a queue and verifies their bodies.
func (r *bitrotCluster) consume(n *nodetest.Node, q, count int) {
	r.t.Helper()
	ch := n.Channel()
	defer ch.Close() // requeues deliveries beyond count
	if err := ch.Qos(50, 0, false); err != nil {
		r.t.Fatal(err)
	}
	deliveries, err := ch.Consume(bitrotQueueName(q), "", false, false, false, false, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	for end := r.nextExpected[q] + count; r.nextExpected[q] < end; {
		select {
		case d, ok := <-deliveries:
			if !ok {
				r.t.Fatal("the consumer was cancelled")
			}
			r.verifyDelivery(q, &d)
		case <-time.After(nodetest.WaitTimeout):
			r.t.Fatalf("message %d of %d is not in %s", r.nextExpected[q], r.confirmedCount[q], bitrotQueueName(q))
		}
	}
}

func (r *bitrotCluster) verifyDelivery(q int, d *amqp091.Delivery) {
	r.t.Helper()
	_, rest, _ := strings.Cut(string(d.Body), " ")
	text, _, _ := strings.Cut(rest, " ")
	number, err := strconv.Atoi(text)
	if err != nil || !bytes.Equal(d.Body, bitrotBody(q, number)) {
		r.t.Fatalf("wrong bytes in place of message %d of %s: %.40q", r.nextExpected[q], bitrotQueueName(q), d.Body)
	}
	if number > r.nextExpected[q] || number < r.nextExpected[q] && !d.Redelivered {
		r.t.Fatalf("got message %d from %s, want %d", number, bitrotQueueName(q), r.nextExpected[q])
	}
	if err := d.Ack(false); err != nil {
		r.t.Fatal(err)
	}
	if number == r.nextExpected[q] {
		r.nextExpected[q]++
	}
}

// transferLeadershipTo tries once to make a node lead the queue groups, so that deliveries come from the
// rebuilt replicas.
func (r *bitrotCluster) transferLeadershipTo(to *nodetest.Node) {
	for _, n := range r.nodes {
		for _, g := range n.Groups.All() {
			if _, leads := g.LeadingTerm(); leads && n != to && g.ID() != uint64(groups.Metadata) {
				_ = g.TransferTo(r.t.Context(), to.Cluster.ID())
			}
		}
	}
}
