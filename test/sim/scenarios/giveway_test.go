package scenarios

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"
	"time"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/harness/fault"
)

const stuckTime = 30 * time.Second

func withSingleGroup(cfg *settings.Config) { cfg.Groups = 1 }

// stopApplying keeps a node from applying the entries of one log for stuckTime.
func (f *fixture) stopApplying(kind fault.Kind, node int) {
	go f.Inject(fault.Fault{Kind: kind, Node: node - 1, Amount: time.Minute, Lasts: stuckTime})
	<-time.After(time.Millisecond)
}

func (f *fixture) runOnEach(verb string, nodes ...int) {
	f.t.Helper()
	for _, n := range nodes {
		status, response := f.request(n, http.MethodPost, api.ControlPath, string(must(json.Marshal(api.Request{Verb: verb}))))
		if status != http.StatusOK {
			f.t.Fatalf("%s on node %d: %s", verb, n, response)
		}
	}
}

// Such a leader makes no transfer, so it must resign.
func TestLeaderThatCannotBeginItsTermGivesWay(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		leader := f.leaderOfOnlyQueue()
		followers := nodesExcept(leader)
		f.stopApplying(fault.LagGroup, followers[0])
		f.requireConfirmWithin(time.Second, leader) // the entry at which that follower stops
		f.runOnEach("drain", followers[1], leader)
		f.runOnEach("revive", followers[1], leader)
		f.requireConfirmWithin(reactionTime, leader)
		f.requireInResponse(followers[0], "/metrics", `warren_node_unfit{reason="no_commits"} 1`)
	}, withSingleGroup)
}

func TestStalledLeaderGivesWayToNodesThatHaveHadAnAlarm(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		stuck := f.leaderOfOnlyQueue()
		for _, limit := range []string{moreThanAnyDisk, "1"} {
			for _, n := range nodesExcept(stuck) {
				f.setDiskFreeLimit(n, limit)
			}
			<-time.After(reactionTime)
		}
		f.stopApplying(fault.LagGroup, stuck)
		f.requireConfirmWithin(reactionTime, stuck%3+1)
	}, withSingleGroup)
}

func TestMetadataLeaderGivesWayWhileItsOwnDecisionWaits(t *testing.T) {
	simulate(t, 5, func(f *fixture) {
		<-time.After(reactionTime)
		stuck := f.metadataLeaderNumber()
		lost := stuck%5 + 1
		f.Via = lost % 5
		f.stopApplying(fault.LagMetadata, stuck)
		go f.Inject(fault.Fault{Kind: fault.Kill, Node: lost - 1, Lasts: stuckTime})
		<-time.After(reactionTime)
		if f.metadataLeaderNumber() == stuck {
			t.Error("the stalled node still leads the metadata")
		}
	}, withSingleGroup)
}

func TestIdleNodeWithStuckReplicaIsUnready(t *testing.T) {
	for _, kind := range []fault.Kind{fault.LagMetadata, fault.LagGroup} {
		t.Run(string(kind), func(t *testing.T) {
			simulate(t, 3, func(f *fixture) {
				f.DeclareQueue("q", nil)
				<-time.After(reactionTime)
				leader := f.leaderOfOnlyQueue()
				stuck := slices.DeleteFunc(nodesExcept(f.metadataLeaderNumber()), func(n int) bool { return n == leader })[0]
				f.stopApplying(kind, stuck)
				f.Via = leader - 1
				f.DeclareQueue("new", nil)
				f.Publish("", "q", "m")
				f.requireReadyThroughout(reactionTime, nodesExcept(stuck)...)
				f.requireOnlyReady(nodesExcept(stuck)...)
				<-time.After(stuckTime)
				f.requireOnlyReady(1, 2, 3)
			}, withSingleGroup)
		})
	}
}
