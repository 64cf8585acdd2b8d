package scenarios

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/management/api"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

func (f *fixture) startFromDisks(images []*cluster.DiskImage) {
	f.t.Helper()
	f.RestoreDisks(images...)
	check(f.t, f.Heal())
}

func (f *fixture) awaitDivergence() {
	f.t.Helper()
	f.Await("the standby to stop", func() bool { return f.standbyStatus().Diverged })
}

func TestStandbyKeepsItsMessagesIfARestoredPrimaryOvertakesIt(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("q", nil)
		east.Publish("", "q", "monday")
		west.awaitRound()
		monday := east.SnapshotDisks()
		east.Publish("", "q", "tuesday")
		west.awaitRound()

		repair := west.Cut(east.Cluster)
		east.startFromDisks(monday)
		for _, body := range linktest.Numbered(20) {
			east.Publish("", "q", body)
		}
		repair()
		west.awaitDivergence()
		west.standby("follow", east.feedURLs(), "allow-http")
		checkEqual(t, "diverged after a new follow", west.standbyStatus().Diverged, true)
		west.standby("promote", nil, "force")
		checkEqual(t, "messages", linktest.Bodies(west.Drain("q", 2)), []string{"monday", "tuesday"})
	})
}

func TestStandbyKeepsDefinitionsThatARestoredPrimaryLacks(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		monday := east.SnapshotDisks()
		east.Do("PUT", "/api/users/tuesday", linktest.Object{"password": "secret", "tags": ""}, nil)
		west.awaitRound()
		east.startFromDisks(monday)
		west.awaitDivergence()
		east.Await("the standby's report", func() bool {
			return slices.ContainsFunc(east.standbyStatus().Standbys, func(c api.OtherCluster) bool { return c.Diverged })
		})
		west.Do("GET", "/api/users/tuesday", nil, nil)
		west.follow(east, "discard")
	})
}

func TestStandbyContinuesWhenTheRightDisksReturn(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("q", nil)
		east.DeclareQueue("other", nil)
		west.awaitRound()
		wrong := east.SnapshotDisks()
		east.Publish("", "q", "m")
		west.awaitRound()
		repair := west.Cut(east.Cluster)
		right := east.SnapshotDisks()

		east.startFromDisks(wrong)
		east.Publish("", "other", "on the wrong disks")
		repair()
		west.awaitDivergence()
		east.startFromDisks(right)
		west.failOver(east, 0)
		checkEqual(t, "messages", []int{west.Ready("q"), west.Ready("other")}, []int{1, 0})
	})
}

func TestFormerPrimaryKeepsWhatItsRestoredSuccessorLacks(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("q", nil)
		east.standby("handover", west.feedURLs())
		monday := west.SnapshotDisks()
		west.Publish("", "q", "tuesday")
		east.awaitRound()
		west.startFromDisks(monday)
		east.awaitDivergence()
		east.standby("promote", nil, "force")
		checkEqual(t, "messages", east.Ready("q"), 1)
	})
}

func TestRestoredStandbyCatchesUp(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("q", nil)
		east.Publish("", "q", "monday")
		west.awaitRound()
		monday := west.SnapshotDisks()
		east.startFromDisks(east.SnapshotDisks())
		east.Publish("", "q", "tuesday")
		west.awaitRound()
		west.RestoreDisks(monday...)
		<-time.After(10 * time.Second)
		west.failOver(east, 0)
		checkEqual(t, "messages", linktest.Bodies(west.Drain("q", 2)), []string{"monday", "tuesday"})
	})
}

func TestSuccessorThatHasLostTheLastRoundDoesNotTakeOver(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		monday := west.SnapshotDisks()
		east.DeclareQueue("q", nil)
		east.Publish("", "q", "tuesday")
		var command sync.WaitGroup
		command.Go(func() {
			east.Request("POST", api.ControlPath, api.Request{Verb: "standby handover", Args: west.feedURLs(), Seconds: 300})
		})
		for east.standbyStatus().Role != api.RoleStandby {
			<-time.After(time.Millisecond)
		}
		west.RestoreDisks(monday...)
		command.Wait()
		west.Await("the refusal", func() bool { return strings.Contains(west.standbyStatus().Problem, "lost the last round") })
		east.standby("promote", nil, "force")
		west.follow(east, "discard")
		checkEqual(t, "messages", east.Ready("q"), 1)
	})
}

func TestSecondStandbyContinuesAfterHandoversAndRestarts(t *testing.T) {
	simulateSites(t, 3, func(t *testing.T, sites []*fixture) {
		primary, successor, north := sites[0], sites[1], sites[2]
		primary.DeclareQueue("q", nil)
		north.follow(primary)
		bodies := linktest.Numbered(4)
		for i, body := range bodies {
			primary.Publish("", "q", body)
			primary.standby("handover", successor.feedURLs())
			primary, successor = successor, primary
			primary.startFromDisks(primary.SnapshotDisks())
			if i != 1 { // it misses one primary
				north.follow(primary)
			}
		}
		north.failOver(primary, 0)
		checkEqual(t, "messages", linktest.Bodies(north.Drain("q", len(bodies))), bodies)
	})
}
