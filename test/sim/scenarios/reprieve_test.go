package scenarios

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/broker/shard"
	"warren/test/harness/fault"
)

// checkTime is how long the nodes may take to act on a reprieve that has ended.
const checkTime = 20 * time.Second

// interruptions end the consumers of the first node.
var interruptions = map[string]fault.Fault{
	"stop":              {Kind: fault.Restart, Lasts: time.Second},
	"drain":             {Kind: fault.Drain, Lasts: 5 * time.Second},
	"stop of all nodes": {Kind: fault.RestartAll, Lasts: time.Second},
	"kill of all nodes": {Kind: fault.KillAll, Lasts: time.Second},
}

func (f *fixture) declareAutoDelete(ch *amqp091.Channel, name string, args amqp091.Table) string {
	return must(ch.QueueDeclare(name, true, true, false, false, args)).Name
}

// subscribeAutoDelete declares and consumes a queue, on a connection that stays open.
func (f *fixture) subscribeAutoDelete(name string, args amqp091.Table) string {
	ch := f.Channel()
	name = f.declareAutoDelete(ch, name, args)
	must(ch.Consume(name, "", false, false, false, false, nil))
	return name
}

func (f *fixture) interrupt(by fault.Fault) {
	<-time.After(2 * time.Second)
	f.Inject(by)
	check(f.t, f.Heal())
}

func (f *fixture) expectQueues(want ...string) {
	f.t.Helper()
	var queues []struct{ Name string }
	f.Do("GET", "/api/queues", nil, &queues)
	var names []string
	for _, q := range queues {
		names = append(names, q.Name)
	}
	slices.Sort(names)
	checkEqual(f.t, "queues", names, want)
}

func TestReprieveOfAutoDeleteQueueEnds(t *testing.T) {
	for name, interruption := range interruptions {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(f *fixture) {
				f.subscribeAutoDelete("", nil)
				f.subscribeAutoDelete("abandoned", nil)
				f.declareAutoDelete(f.Channel(), "never consumed", nil)
				f.interrupt(interruption)

				<-time.After(checkTime)
				f.expectQueues("abandoned", "never consumed")
				<-time.After(shard.ReprieveTime)
				f.expectQueues("never consumed")
			})
		})
	}
}

func TestReprieveEndsAfterFurtherRestarts(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		f.subscribeAutoDelete("abandoned", nil)
		f.interrupt(interruptions["stop"])
		f.interrupt(interruptions["kill of all nodes"])

		<-time.After(shard.ReprieveTime - checkTime)
		f.expectQueues("abandoned")
		<-time.After(2 * checkTime)
		f.expectQueues()
	})
}

func TestQueueWithGeneratedPrefixGetsNoReprieve(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.subscribeAutoDelete("", amqp091.Table{"x-name-prefix": "events"})
		f.interrupt(interruptions["stop"])
		f.expectQueues()
	})
}

func TestReturningApplicationKeepsItsQueue(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		for _, name := range []string{"consumed", "declared", "polled"} {
			f.subscribeAutoDelete(name, nil)
		}
		f.subscribeAutoDelete("with its own time", amqp091.Table{"x-expires": time.Hour.Milliseconds()})
		f.interrupt(interruptions["stop"])

		<-time.After(shard.ReprieveTime - checkTime)
		ch := f.Channel()
		must(ch.Consume("consumed", "", false, false, false, false, nil))
		f.declareAutoDelete(ch, "declared", nil)
		for range 3 {
			_, _, err := ch.Get("polled", true)
			check(f.t, err)
			<-time.After(shard.ReprieveTime / 2)
		}
		f.expectQueues("consumed", "declared", "polled", "with its own time")
	})
}

func TestReprieveFollowsDeclarationBesideConsumer(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		f.subscribeAutoDelete("abandoned", nil)
		<-time.After(checkTime)
		f.declareAutoDelete(f.Channel(), "abandoned", nil)
		f.interrupt(interruptions["kill of all nodes"])

		<-time.After(shard.ReprieveTime + checkTime)
		f.expectQueues()
	})
}

func TestReprieveDoesNotRunWhileOnlyNodeIsDrained(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		f.subscribeAutoDelete("waiting", nil)
		_, ok := f.ctl("drain")
		checkEqual(f.t, "the command has succeeded", ok, true)

		<-time.After(2 * shard.ReprieveTime)
		f.expectQueues("waiting")
	})
}
