package envelope

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
)

const (
	largeQueue, smallQueue = "logs", "orders"
	backlogMessageBytes    = 50_000
	departedPublishers     = 2 * filesMin
	// Leaked objects have large arguments, so that fewer of them fill the memory.
	leakArgumentBytes = 4000
)

var drives = map[string]drive{
	"disk":                {smallDisk: true, press: (*run).fillDurableQueues, remedy: (*run).purgeLargeQueue},
	"foreign-files":       {smallDisk: true, press: fillDiskWithFilesOf(1 << 20), remedy: (*run).deleteForeignFiles},
	"inodes":              {smallDisk: true, press: fillDiskWithFilesOf(0), remedy: (*run).deleteForeignFiles},
	"memory":              {press: (*run).fillTransientQueue, remedy: (*run).purgeLargeQueue},
	"departed-publishers": {press: (*run).fillTransientQueue, atLimit: (*run).publishAndLeave, remedy: (*run).consumeLargeQueue},
	"descriptors":         {press: leak(nil), remedy: (*run).closeLeakingConnections},
	"connections":         {manyFiles: true, press: leak(nil), remedy: (*run).closeLeakingConnections},
	"channels":            {press: leak(leakChannel), remedy: (*run).closeLeakingConnections},
	"consumers":           {press: leak(leakConsumer), remedy: (*run).closeLeakingConnections},
	"exclusive-queues":    {press: leak(leakExclusiveQueue), remedy: (*run).closeLeakingConnections},
	"durable-queues":      {press: leak(leakDurableQueue), remedy: (*run).expireLeakedQueues},
}

// fillDurableQueues interleaves two backlogs, of which the larger has 60 % of the bytes. The node blocks them shortly
// before its alarm, so another program takes the rest of the space.
func (r *run) fillDurableQueues(ctx context.Context) {
	r.call(faultyVHost, &wire.QueueDeclare{Queue: largeQueue, Durable: true}, &wire.QueueDeclare{Queue: smallQueue, Durable: true})
	r.startBacklog(ctx, 2*smallDiskMiB<<20, largeQueue, smallQueue, largeQueue, smallQueue, largeQueue)

	r.clients.Go(func() {
		r.awaitQuiet(&r.sent)
		r.raiseAlarmWithForeignFiles()
	})
}

// fillDiskWithFilesOf also publishes, so that the node needs new files. The messages alone would fit.
func fillDiskWithFilesOf(size int) func(*run, context.Context) {
	return func(r *run, ctx context.Context) {
		r.call(faultyVHost, &wire.QueueDeclare{Queue: largeQueue, Durable: true})
		r.writeForeignFiles(size)
		r.startBacklog(ctx, smallDiskMiB<<20/3, largeQueue)
	}
}

// fillTransientQueue fills the memory. A file takes the place of the directory to which the queue would be paged out.
func (r *run) fillTransientQueue(ctx context.Context) {
	err := os.WriteFile(filepath.Join(r.nodes[0].Dir(), "transient"), nil, 0o600)
	if err != nil {
		r.Fatal(err)
	}

	r.call(faultyVHost, &wire.QueueDeclare{Queue: largeQueue})
	r.startBacklog(ctx, 2*memoryLimit, largeQueue)
}

func encodeMessage(queue string, size int) []byte {
	body := make([]byte, size)
	rand.Read(body)
	return wire.AppendBody(appendPublishHead(nil, "", queue, size, basic.Properties{}), 1, body, wire.FrameMaxDefault)
}

// startBacklog publishes to the queues in turn, as fast as the first node reads.
func (r *run) startBacklog(ctx context.Context, bytesMax int, queues ...string) {
	r.clients.Go(func() {
		c, err := r.dialAMQP(r.ctx, 0, faultyVHost)
		for i := 0; err == nil && ctx.Err() == nil && i < bytesMax/backlogMessageBytes; i++ {
			_, err = c.Write(encodeMessage(queues[i%len(queues)], backlogMessageBytes))
			r.sent.Add(1)
		}
		if err != nil {
			r.fail("service", "the publisher of the backlog: %v", err)
		}
	})
}

// publishAndLeave runs more publishers than the node has descriptors. Each is blocked, and closes its socket.
func (r *run) publishAndLeave() {
	message := encodeMessage(largeQueue, 10_000)
	for i := 0; i < departedPublishers && r.ctx.Err() == nil; i++ {
		ctx, leave := r.withTimeout(probeTimeout)
		c, err := r.dialAMQP(ctx, 0, faultyVHost)
		if err == nil {
			_, err = c.Write(message)
		}
		leave()
		r.recordProgress()
		if err != nil { // the node may refuse publishers, but not the consumer that follows
			r.Logf("publisher %d was refused: %v", i, err)
			return
		}
	}
}

// leakFunc creates one object on a connection. The number is unique in the run, and the channel is unused.
type leakFunc func(c *amqpConn, number int64, channel uint16) error

var leakArguments = mq.Table{{Key: "padding", Value: strings.Repeat("x", leakArgumentBytes)}}

func leakChannel(c *amqpConn, _ int64, channel uint16) error {
	return c.call(channel, &wire.ChannelOpen{})
}

func leakConsumer(c *amqpConn, _ int64, _ uint16) error {
	return c.call(1, &wire.BasicConsume{Queue: smallQueue, Arguments: leakArguments})
}

func leakExclusiveQueue(c *amqpConn, _ int64, _ uint16) error {
	return c.call(1, &wire.QueueDeclare{Exclusive: true, Arguments: leakArguments})
}

// leakDurableQueue uses every second queue once, because a leader keeps no state for the others.
func leakDurableQueue(c *amqpConn, number int64, _ uint16) error {
	name := fmt.Sprint("reply.", number)
	err := c.call(1, &wire.QueueDeclare{Queue: name, Durable: true, Arguments: leakArguments})
	if err != nil || number%2 == 0 {
		return err
	}
	return c.call(1, &wire.BasicGet{Queue: name})
}

// leak runs an application that closes nothing, and connects again after an error. If create is nil, it leaks only
// connections.
func leak(create leakFunc) func(*run, context.Context) {
	return func(r *run, ctx context.Context) {
		r.call(faultyVHost, &wire.QueueDeclare{Queue: smallQueue, Durable: true})
		for range topologyWorkers {
			r.clients.Go(func() {
				for ctx.Err() == nil {
					err := r.leakOnConnection(ctx, create)
					if err != nil {
						sleep(ctx, probePeriod)
					}
				}
			})
		}
	}
}

func (r *run) leakOnConnection(ctx context.Context, create leakFunc) error {
	c, err := r.dialAMQP(r.ctx, 0, faultyVHost)
	if err != nil {
		return err
	}
	r.sent.Add(1)
	if create == nil {
		return nil
	}
	for channel := uint16(2); err == nil && ctx.Err() == nil && channel <= channelsMax; channel++ {
		err = create(c, r.sent.Add(1), channel)
	}
	return err
}

func (r *run) purgeLargeQueue() {
	r.mustCtl("list_queues", "--vhost", faultyVHost, "name", "type", "messages", "message_bytes", "consumers")
	r.mustCtl("purge_queue", "--vhost", faultyVHost, largeQueue)
}

// consumeLargeQueue starts a worker, which must be admitted at its first attempt.
func (r *run) consumeLargeQueue() {
	r.mustCtl("list_connections")
	r.clients.Go(func() {
		c, err := r.dialAMQP(r.ctx, 0, faultyVHost)
		if err == nil {
			err = c.call(1, &wire.BasicConsume{Queue: largeQueue, NoAck: true})
		}
		for err == nil {
			_, err = c.nextMethod()
		}
		r.fail("remedy", "the consumer: %v", err) // ignored after the end of the run
	})
}

func (r *run) closeLeakingConnections() {
	r.mustCtl("list_connections", "user", "vhost", "peer_host", "channels")
	r.mustCtl("close_all_connections", "--vhost", faultyVHost, "leak")
}

func (r *run) expireLeakedQueues() {
	r.mustCtl("list_queues", "--vhost", faultyVHost, "name", "exclusive", "consumers")
	r.mustCtl("set_policy", "--vhost", faultyVHost, "--apply-to", "queues", "leak", `^reply\.`, `{"expires": 5000}`)
}
