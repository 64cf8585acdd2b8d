package partition

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/nemesis"
)

const exclusiveMessages = 10 // in each exclusive queue

func TestExclusiveQueuesSurviveRejectingLink(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	for range 3 {
		metadataLeader, queueLeader, _ := b.Leaders()
		chs, queues := b.declareExclusiveQueues(exclusiveMessages)
		b.SetLinks("one direction", nemesis.Refused, nemesis.Link{From: metadataLeader, To: queueLeader})
		b.Pause(2 * time.Second)
		b.HealAndWait()
		b.checkExclusiveQueues(chs, queues, exclusiveMessages)
	}
}

func TestPartitionedMetadataLeaderEndsNoSession(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3)
	for range 3 {
		metadataLeader, _, _ := b.Leaders()
		chs, queues := b.declareExclusiveQueues(exclusiveMessages)
		b.SetLinks("outbound links of the metadata leader", nemesis.Refused, b.OutboundLinks(metadataLeader)...)
		b.Pause(1200 * time.Millisecond)
		b.HealAndWait()
		b.Pause(2500 * time.Millisecond) // allow a delayed session expiry to take effect
		b.checkExclusiveQueues(chs, queues, exclusiveMessages)
	}
}

// declareExclusiveQueues declares an exclusive queue at each node and fills it with confirmed messages.
func (b *testbed) declareExclusiveQueues(messages int) (chs []*amqp091.Channel, queues []string) {
	b.t.Helper()
	for i := 1; i <= b.nodeCount; i++ {
		ch := b.channel(i)
		q, err := ch.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			b.t.Fatalf("declare an exclusive queue at node%d: %v", i, err)
		}
		for k := range messages {
			confirm, err := ch.PublishWithDeferredConfirm("", q.Name, true, false, amqp091.Publishing{MessageId: fmt.Sprint(k)})
			if err != nil || !confirm.Wait() {
				b.t.Fatalf("message %d to the exclusive queue at node%d: %v", k, i, err)
			}
		}
		chs, queues = append(chs, ch), append(queues, q.Name)
	}
	return chs, queues
}

// checkExclusiveQueues fails the test if an exclusive queue is gone or has lost messages.
func (b *testbed) checkExclusiveQueues(chs []*amqp091.Channel, queues []string, messages int) {
	b.t.Helper()
	for i, ch := range chs {
		q, err := ch.QueueDeclarePassive(queues[i], false, false, true, false, nil)
		if err != nil {
			b.t.Errorf("the exclusive queue of a client at node%d: %v", i+1, err)
		} else if q.Messages != messages {
			b.t.Errorf("the exclusive queue of a client at node%d has %d of %d messages", i+1, q.Messages, messages)
		}
	}
}
