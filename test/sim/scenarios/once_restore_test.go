package scenarios

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

// publishIdentical publishes messages with the same body, and the same id.
func (f *onceFixture) publishIdentical(id string) {
	want := f.src.Ready("in") + prefetch
	f.src.With(func(ch *amqp091.Channel) (err error) {
		for i := 0; i < prefetch && err == nil; i++ {
			err = ch.Publish("", "in", false, false, amqp091.Publishing{MessageId: id, Body: []byte("{}")})
		}
		return err
	})
	f.src.AwaitReady("in", want)
}

// A restored source reuses its sequence numbers for new messages.
func TestRestoredSourceMessagesArrive(t *testing.T) {
	for name, c := range map[string]struct {
		id          string
		redelivered bool
	}{
		"equal messages":              {id: "old"},
		"equal and redelivered":       {id: "old", redelivered: true},
		"redelivered with another ID": {id: "new", redelivered: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulateOnce(t, 1, func(f *onceFixture) {
				restore := cluster.Copy(f.src.Cluster)
				check(f.t, f.src.Heal())
				f.publishIdentical("old")
				first := f.startPump(1)
				f.awaitSettled()
				first.stop()

				restore()
				check(f.t, f.src.Heal())
				f.publishIdentical(c.id)
				if c.redelivered {
					receiveWithoutAck(f.t, f.src)
					f.src.AwaitReady("in", prefetch)
				}
				f.runCount = 0 // a restored host reuses its epoch and its connection serial numbers
				f.startPump(1)
				f.awaitSettled()
				if got := f.dst.Ready("out"); got != 2*prefetch {
					f.t.Errorf("%d messages arrived, want %d", got, 2*prefetch)
				}
			})
		})
	}
}

func TestEqualMessagesOfRestoredStreamArrive(t *testing.T) {
	simulateOnce(t, 1, func(f *onceFixture) {
		f.src.DeclareQueue("events", amqp091.Table{"x-queue-type": "stream"})
		f.dst.SetParameter("shovel", "s", linktest.Object{
			"src-uri": f.src.URIs(), "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "out", "reconnect-delay": 1,
			"src-consumer-args": linktest.Object{"x-stream-offset": "first"},
		})
		restore := cluster.Copy(f.src.Cluster)
		check(f.t, f.src.Heal())
		f.src.Publish("", "events", "tick")
		f.dst.AwaitReady("out", 1)

		restore()
		check(f.t, f.src.Heal())
		f.src.Publish("", "events", "tick")
		f.dst.AwaitReady("out", 2)
	})
}

// The restarts raise the link's epoch, and the restore lowers it.
func TestShovelResumesAfterRestore(t *testing.T) {
	simulateOnce(t, 1, func(f *onceFixture) {
		f.src.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "in", "dest-uri": f.dst.URIs(), "dest-queue": "out", "reconnect-delay": 1,
		})
		restore := cluster.Copy(f.src.Cluster)
		for range 2 {
			check(f.t, f.src.Heal())
			f.src.Kill(f.src.Node(0))()
		}
		check(f.t, f.src.Heal())
		f.publishAndAwait(prefetch)
		f.awaitSettled()

		restore()
		check(f.t, f.src.Heal())
		f.publishAndAwait(prefetch)
		f.checkExactlyOnce()
	})
}
