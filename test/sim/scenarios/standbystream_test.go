package scenarios

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/sim/linktest"
)

// readStreamAt attaches a reader to the stream s. The function returns the bodies that have arrived.
func (f *fixture) readStreamAt(offset int64) func() []string {
	ch := f.Channel()
	check(f.t, ch.Qos(100, 0, false))
	deliveries := must(ch.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": offset}))
	return func() (bodies []string) {
		for {
			select {
			case d := <-deliveries:
				bodies = append(bodies, string(d.Body))
			case <-time.After(time.Second):
				return bodies
			}
		}
	}
}

func TestReaderBeyondTheForkGetsAllNewMessages(t *testing.T) {
	for name, copied := range map[string][]string{"empty stream": nil, "with messages": {"a", "b"}} {
		t.Run(name, func(t *testing.T) {
			simulateStandby(t, func(t *testing.T, east, west *fixture) {
				east.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream"})
				east.Publish("", "s", copied...)
				west.failOver(east, 0)

				const beyondFork = 5
				early, later := west.readStreamAt(beyondFork), linktest.Numbered(10)
				west.Publish("", "s", later...)
				checkEqual(t, "early reader", early(), later)
				checkEqual(t, "late reader", west.readStreamAt(beyondFork)(), later)
				checkEqual(t, "whole stream", west.readStreamAt(0)(), append(copied, later...))
				checkEqual(t, "length", west.Ready("s"), len(copied)+len(later))
			})
		})
	}
}

func TestStandbyCopiesTheGapsOfAStream(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		switchSites := func(from, to *fixture) {
			to.failOver(from, 0)()
			from.Await("the primary to stop", func() bool { return from.standbyStatus().Role == api.RoleSuperseded })
			from.follow(to, "discard")
		}
		east.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream"})
		east.Publish("", "s", "a")
		switchSites(east, west)
		west.standby("handover", east.feedURLs()) // before the gap has opened
		east.Publish("", "s", "b")
		switchSites(east, west) // the first copy has a gap
		west.Publish("", "s", "c")
		west.standby("handover", east.feedURLs())

		checkEqual(t, "whole stream", east.readStreamAt(0)(), []string{"a", "b", "c"})
		checkEqual(t, "from the first gap", east.readStreamAt(5)(), []string{"b", "c"})
		checkEqual(t, "length", east.Ready("s"), 3)
	})
}

func TestStandbyTellsRetentionFromAGap(t *testing.T) {
	simulateSites(t, 3, func(t *testing.T, sites []*fixture) {
		east, west, north := sites[0], sites[1], sites[2]
		east.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500, "x-max-length-bytes": 2000})
		east.Publish("", "s", "a")
		west.failOver(east, 0)
		west.Publish("", "s", "b")
		north.follow(west)
		repair := north.Cut(west.Cluster)
		for _, body := range linktest.Numbered(80) {
			west.Publish("", "s", body)
		}
		<-time.After(time.Minute)
		retained := west.readStreamAt(0)()
		repair()
		north.failOver(west, 0)
		checkEqual(t, "whole stream", north.readStreamAt(0)(), retained)
		checkEqual(t, "length", north.Ready("s"), len(retained))
	})
}

func TestPromotionDoesNotHastenRetention(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream", "x-max-length-bytes": 10})
		east.Publish("", "s", "a")
		west.failOver(east, 0)
		west.Publish("", "s", "b")
		<-time.After(time.Minute)
		checkEqual(t, "stream", west.readStreamAt(0)(), []string{"a", "b"})
	})
}
