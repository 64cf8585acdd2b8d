package scenarios

import (
	"testing"
	"time"

	"warren/management/api"
	"warren/test/harness/fault"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

// briefStall is too short for a follower to count as lagging.
const briefStall = 200 * time.Millisecond

// drainLastNode leaves a cluster of three with a node that leads nothing, and that no commit needs.
func (f instantsFixture) drainLastNode() {
	f.Via = 2
	f.Do("POST", api.ControlPath, api.Request{Verb: "drain"}, nil)
	f.Via = 0
	<-time.After(5 * time.Second)
}

func (f instantsFixture) stallLastNode() {
	f.Inject(fault.Fault{Kind: fault.StallDisk, Node: 2, Lasts: briefStall})
}

func TestQueueMoveEndsAfterAllReplicasHaveIt(t *testing.T) {
	simulateInstants(t, 3, func(f instantsFixture) {
		f.drainLastNode()
		groupOfJobs := func() uint64 {
			var q struct{ Group uint64 }
			f.Do("GET", "/api/queues/%2F/jobs", nil, &q)
			return q.Group
		}
		go f.stallLastNode()
		go f.move("jobs", deadGroup)
		<-time.After(briefStall * 3 / 4)
		checkEqual(f.t, "group during the stall", groupOfJobs(), jobsGroup)
		<-time.After(time.Second)
		checkEqual(f.t, "group afterwards", groupOfJobs(), deadGroup)
	})
}

func TestRoundIsCommittedAfterAllReplicasHaveIt(t *testing.T) {
	const roundInterval = 500 * time.Millisecond
	linktest.RunConfigs(t, []cluster.Config{threeReplicasOn(1), threeReplicasOn(3)}, func(t *testing.T, c []*linktest.Cluster) {
		east, west := newInstantsFixture(&fixture{c[0], t}), instantsFixture{&fixture{c[1], t}}
		east.Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
		west.follow(east.fixture)
		west.drainLastNode()
		west.awaitRound()
		pointMs := west.standbyStatus().PointMs
		east.Publish("", "jobs", "d")
		<-time.After(time.Until(time.UnixMilli(pointMs).Add(roundInterval)))
		go west.stallLastNode()
		<-time.After(briefStall * 3 / 4)
		checkEqual(t, "replication point during the stall", west.standbyStatus().PointMs, pointMs)
		west.awaitRound()
	})
}
