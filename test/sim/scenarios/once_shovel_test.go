package scenarios

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/test/sim/linktest"
)

// The network stall withholds confirms from a shovel that runs at the source, and withholds the
// acknowledgements of a shovel that runs at the destination. Some messages are therefore in doubt whenever a
// node is killed.
func TestShovelExactlyOnceAcrossNodeKills(t *testing.T) {
	for _, mode := range cases("push", "pull") {
		t.Run(mode, func(t *testing.T) {
			simulateOnce(t, 3, func(f *onceFixture) {
				host, shovel := f.src, linktest.Object{"src-uri": "amqp://", "dest-uri": f.dst.URIs()}
				if mode == "pull" {
					host, shovel = f.dst, linktest.Object{"src-uri": f.src.URIs(), "dest-uri": "amqp://"}
				}
				shovel["src-queue"], shovel["dest-queue"], shovel["reconnect-delay"] = "in", "out", 1
				host.SetParameter("shovel", "s", shovel)
				for _, victim := range []struct {
					cluster  *linktest.Cluster
					nodeName func() string
				}{
					{host, func() string { return host.AwaitShovel("s", "running")["node"].(string) }},
					{f.src, func() string { return fetchQueueInfo(f.src, "in").Node }},
					{f.dst, func() string { return fetchQueueInfo(f.dst, "out").Node }},
				} {
					f.publishAndAwait(2 * prefetch)
					f.awaitSettled()
					node := victim.cluster.NodeNamed(victim.nodeName())
					repair := f.dst.Stall(f.src)
					f.publishAndAwait(prefetch)
					restart := victim.cluster.Kill(node)
					f.src.Reset(f.dst)
					repair()
					restart()
					check(f.t, victim.cluster.Heal())
				}
				f.checkExactlyOnce()
			})
		})
	}
}

func TestDeleteEmptyDestinationLosesNothing(t *testing.T) {
	t.Run("with keys", func(t *testing.T) { testDeleteEmptyDestination(t, true) })
	t.Run("without keys", func(t *testing.T) { testDeleteEmptyDestination(t, false) }) // like a shovel that reads from RabbitMQ
}

// testDeleteEmptyDestination deletes the destination queue while messages arrive. The shovel redeclares it.
func testDeleteEmptyDestination(t *testing.T, deduplicate bool) {
	simulateOnce(t, 3, func(f *onceFixture) {
		f.src.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": f.dst.URIs(), "dest-queue": "out", "deduplicate": deduplicate})
		for _, round := range deletionRounds() {
			f.publishDuringDeletion(t, "out", round)
		}
	})
}

func TestQueueDeletionCausesNoDuplicatesInOthers(t *testing.T) {
	simulateOnce(t, 3, func(f *onceFixture) {
		f.dst.Bind("out", "", "amq.fanout")
		f.src.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": f.dst.URIs(), "dest-exchange": "amq.fanout", "deduplicate": false})
		for _, round := range deletionRounds() {
			f.dst.DeclareQueue("subscriber", nil)
			f.dst.Bind("subscriber", "", "amq.fanout")
			f.publishDuringDeletion(t, "subscriber", round)
			f.dst.With(func(ch *amqp091.Channel) error {
				_, err := ch.QueueDelete("subscriber", false, false, false)
				return err
			})
		}
	})
}

// deletionRounds returns the rounds for publishDuringDeletion. The messages are published in the millisecond of round 10.
func deletionRounds() (rounds []int) {
	if !longtest.Enabled() {
		return []int{10, 14, 18}
	}
	for round := range 40 {
		rounds = append(rounds, round)
	}
	return rounds
}

// publishDuringDeletion deletes a queue if it is empty, and checks that each message reaches "out" once. The
// round number shifts the time of the deletion relative to the arrival of the messages.
func (f *onceFixture) publishDuringDeletion(t *testing.T, queue string, round int) {
	f.src.AwaitShovel("s", "running")
	f.dst.Via = round % 3
	publisher, operator, done := f.src.Channel(), f.dst.Channel(), make(chan struct{})
	go func() {
		defer close(done)
		<-time.After(time.Duration(round) * time.Millisecond)
		_, _ = operator.QueueDelete(queue, false, true, false) // fails if a message has arrived
	}()
	<-time.After(10 * time.Millisecond)
	f.published = linktest.Numbered(10)
	for _, body := range f.published {
		check(t, publisher.Publish("", "in", false, false, amqp091.Publishing{Body: []byte(body)}))
	}
	<-done
	<-time.After(10 * time.Second)
	f.checkExactlyOnce()
}
