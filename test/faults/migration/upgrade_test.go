package migration

import (
	"testing"

	"warren/management/api"
	"warren/test/harness"
)

func TestMigrationContinuesThroughRollingUpgrade(t *testing.T) {
	old, cluster := harness.BuildRevision(t, harness.ReleasedRevision(t)), harness.New(t, 3)
	for i := 1; i <= 3; i++ {
		cluster.Node(i).SetExe(old)
		cluster.Node(i).Start()
	}
	cluster.WaitReady()
	upgrade := func(i int) {
		cluster.Node(i).Stop()
		cluster.Node(i).SetExe(harness.Binary(t))
		cluster.Node(i).Start()
		cluster.WaitReady()
	}
	b := newTestbedFor(t, cluster)
	b.liftDeliveryLimit()
	b.proxy.maxBytesBeforeCut = 1
	source := b.connect(b.sourceAMQP[0].Host)
	queues := declareQueuesWithBacklog(t, source, 4, 100)
	for _, q := range queues {
		q.movePublisher(source)
	}
	b.migrate(append([]string{"start"}, b.sourceArgs()...)...)
	b.migrate("switch", "--vhost", vhost, queues[0].name, queues[1].name)
	b.awaitQueues("the links run", func(api.MigrationQueue) bool { return true })

	upgrade(1)
	warren := b.connect(cluster.Node(1).AMQP())
	for _, q := range queues {
		q.moveConsumer(warren)
	}
	upgrade(2)
	upgrade(3)
	b.awaitQueues("all queues have switched", func(q api.MigrationQueue) bool { return q.Side == api.SideWarren })

	possibleDuplicates := b.drain(queues, source, warren)
	for _, q := range queues {
		if _, lost, duplicated := q.messageCounts(); lost > 0 || duplicated > possibleDuplicates[q.name] {
			t.Errorf("%s: %d lost, %d duplicated, %d reported as possible duplicates", q.name, lost, duplicated, possibleDuplicates[q.name])
		}
	}
	source.Close()
	b.migrate("finish")
}
