package scenarios

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/management/api"
)

// No definition changes after the snapshot, so only the groups can notice the restore.
func TestIncompleteStandbyKeepsAQueueThatARestoredPrimaryDeletes(t *testing.T) {
	simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
		retention := turnovers(toTrash)[0]
		p.east.DeclareQueue("q", retention.arguments)
		p.east.DeclareQueue("orders", nil)
		p.west.awaitRound()
		monday := p.east.SnapshotDisks()
		p.east.Publish("", "orders", "tuesday")
		p.runOutOfSpace(retention)
		p.awaitIncomplete()

		repair := p.west.Cut(p.east.Cluster)
		p.east.startFromDisks(monday)
		p.east.Do("DELETE", "/api/queues/%2F/orders", nil, nil)
		repair()
		p.west.awaitDivergence()
		p.west.standby("promote", nil, "force")
		checkEqual(t, "messages", p.west.Ready("orders"), 1)
	})
}

func TestPrimaryKnowsTheLagOfAnIncompleteStandby(t *testing.T) {
	simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
		<-time.After(time.Minute)
		p.runOutOfSpace(turnovers(toTrash)[0])
		p.awaitIncomplete()
		p.linkRate.Store(costBacklog / 100)
		p.east.Await("the standby's report", func() bool {
			return slices.ContainsFunc(p.east.standbyStatus().Standbys, func(c api.OtherCluster) bool { return c.FirstCopy })
		})
		reported, actual := p.east.standbyStatus().Standbys[0].LagSeconds, p.west.standbyStatus().LagSeconds
		if reported > actual {
			t.Errorf("the primary shows a lag of %v s, and the standby one of %v s", reported, actual)
		}
	})
}

// restartEach kills and restarts one node after the other, and calls between when all nodes run.
func (f *fixture) restartEach(between func()) {
	for i := range f.Size() {
		restart := f.Kill(f.Node(i))
		<-time.After(3 * time.Second)
		restart()
		<-time.After(5 * time.Second)
		between()
	}
}

func TestReplicasOfAStandbyAgreeOnPruningAndPatchesAfterFailovers(t *testing.T) {
	longtest.Require(t, "restarts six nodes several times")
	for _, c := range turnovers(toTrash)[:2] {
		t.Run(c.name, func(t *testing.T) {
			simulateMeteredClusters(t, 3, func(t *testing.T, p *meteredPair) {
				topics := 0
				retain := func() {
					topics++
					device := (&mqttFixture{fixture: p.east}).connect(1)
					device.publish(retained(fmt.Sprint(topics), "m", 1))
					device.leave()
				}
				retain()
				p.runOutOfSpace(c)
				p.awaitIncomplete()
				for _, rate := range []int64{costBacklog / 100, 0} { // while it is incomplete, and afterwards
					p.linkRate.Store(rate)
					p.west.restartEach(retain)
					p.east.restartEach(retain)
					p.west.awaitRound()
				}
				p.standbyRoom.Store(0)
				want := p.east.Ready("q")
				p.west.failOver(p.east, 0)
				p.west.restartEach(func() {
					checkEqual(t, "messages", p.west.Ready("q"), want)
					device := (&mqttFixture{fixture: p.west}).connect(p.west.Node(0))
					for i := range topics {
						device.subscribe(fmt.Sprint(i+1), 0).expect(fmt.Sprint(i+1, "=m q0 retain"))
					}
					device.leave()
				})
				checkEqual(t, "replicas have diverged", strings.Contains(p.west.Log(), "have diverged"), false)
			})
		})
	}
}
