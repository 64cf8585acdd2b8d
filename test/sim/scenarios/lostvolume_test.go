package scenarios

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/harness/fault"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

const (
	volumeGroups   = 5
	volumeMessages = 3
)

// volumeFixture is a cluster with a filled queue in each group.
type volumeFixture struct{ *fixture }

func simulateVolumes(t *testing.T, nodes int, replaceLost string, test func(volumeFixture)) {
	configure := func(cfg *settings.Config) { cfg.ReplaceLost = replaceLost == "auto" }
	simulateVolumesOf(t, cluster.Config{Nodes: nodes, Replicas: 3, Configure: configure}, test)
}

func simulateVolumesOf(t *testing.T, cfg cluster.Config, test func(volumeFixture)) {
	cfg.Seed, cfg.Groups = 1, volumeGroups
	linktest.RunConfigs(t, []cluster.Config{cfg}, func(t *testing.T, c []*linktest.Cluster) {
		f := volumeFixture{&fixture{Cluster: c[0], t: t}}
		for i := range volumeGroups {
			f.DeclareQueue(fmt.Sprint("q", i), nil)
		}
		f.Inject(fault.Fault{Kind: fault.Rebalance})
		f.Await("a queue in every group", f.usesAllGroups)
		f.publishToAll()
		test(f)
	})
}

func (f volumeFixture) usesAllGroups() bool {
	used := map[uint64]bool{}
	for _, q := range f.statusOf(1).Queues {
		used[q.Group] = true
	}
	return len(used) == volumeGroups
}

func (f volumeFixture) publishToAll() {
	for i := range volumeGroups {
		f.Publish("", fmt.Sprint("q", i), linktest.Numbered(volumeMessages)...)
	}
}

// wantService requires that every queue takes messages, and still has its first ones.
func (f volumeFixture) wantService() {
	f.t.Helper()
	f.publishToAll()
	for i := range volumeGroups {
		f.AwaitReady(fmt.Sprint("q", i), 2*volumeMessages)
	}
}

func (f volumeFixture) passesProbe(node int) bool {
	client, base := f.HTTP(node)
	resp, err := client.Get(base + "/readyz")
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

func (f volumeFixture) awaitProbes(nodes ...int) {
	f.t.Helper()
	for _, n := range nodes {
		f.Await(fmt.Sprint("the readiness of node ", n), func() bool { return f.passesProbe(n) })
	}
}

func (f volumeFixture) wantUnreadyFor(d time.Duration, nodes ...int) {
	f.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(250 * time.Millisecond) {
		i := slices.IndexFunc(nodes, f.passesProbe)
		if i >= 0 {
			f.t.Fatalf("node %d is ready", nodes[i])
		}
	}
}

func (f volumeFixture) statusOf(node int) (s api.Status) {
	_, body := f.request(node, "GET", "/api/warren/status?queues=10", "")
	check(f.t, json.Unmarshal(body, &s))
	return s
}

// twoOfOneGroup returns two nodes that are a majority of a queue group, and all the other nodes, including node 1.
func (f volumeFixture) twoOfOneGroup() (two, others []int) {
	replicas := f.statusOf(1).Groups[1].Replicas
	for n := f.Size(); n > 0; n-- {
		if len(two) < 2 && slices.Contains(replicas, f.statusOf(n).NodeID) {
			two = append(two, n)
		} else {
			others = append(others, n)
		}
	}
	return two, others
}

func TestNodeWithLostVolumeIsReadyOnlyWhenAnotherMayStop(t *testing.T) {
	for _, nodes := range cases(3, 4, 5, 6) {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			simulateVolumes(t, nodes, "manual", func(f volumeFixture) {
				f.LoseVolume(3)
				f.awaitProbes(3)
				f.Kill(2)
				f.wantService()
			})
		})
	}
}

func TestVolumeLostInZones(t *testing.T) {
	skipIfShort(t, "simulates several clusters")
	for _, tt := range []struct {
		zones, returnsIn string
		replicas         int
	}{{"abc", "c", 5}, {"abc", "a", 3}, {"aab", "b", 3}, {"abcab", "a", 5}, {"abcaa", "c", 5}, {"abcabc", "a", 3}} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			var isLost atomic.Bool
			configure := func(cfg *settings.Config) {
				cfg.ReplaceLost = false
				if isLost.Load() {
					cfg.Zone = tt.returnsIn
				}
			}
			cfg := cluster.Config{Nodes: len(tt.zones), Zones: tt.zones, Replicas: tt.replicas, Configure: configure}
			simulateVolumesOf(t, cfg, func(f volumeFixture) {
				isLost.Store(true)
				f.LoseVolume(3)
				f.awaitProbes(3)
				f.Kill(2)
				f.wantService()
			})
		})
	}
}

// The successor's replicas must move on to the last node of the zone that it has left. Its readiness lets the next node stop.
func TestSuccessorInAnotherZoneTakesOverBeforeItsReplicasMoveOn(t *testing.T) {
	var isLost atomic.Bool
	configure := func(cfg *settings.Config) {
		cfg.ReplaceLost = false
		if isLost.Load() {
			cfg.Zone = "a"
		}
	}

	simulateVolumesOf(t, cluster.Config{Nodes: 6, Zones: "abcabc", Replicas: 3, Configure: configure}, func(f volumeFixture) {
		isLost.Store(true)
		lost := f.statusOf(3).NodeID
		f.LoseVolume(3)
		f.awaitProbes(3)

		for node := 1; node <= 6; node++ {
			for _, g := range f.statusOf(node).Groups {
				if slices.Contains(g.Voters, lost) {
					f.t.Errorf("the successor is ready, and group %d on node %d still has the lost voter", g.ID, node)
				}
			}
		}
	})
}

func TestPredecessorCanBeForgottenByName(t *testing.T) {
	simulateVolumes(t, 3, "manual", func(f volumeFixture) {
		f.LoseVolume(3)
		f.awaitProbes(3)
		reply, ok := f.ctl("forget_cluster_node", f.Name(3))
		if !ok {
			f.t.Fatalf("forget_cluster_node failed: %+v", reply)
		}
		check(f.t, f.Heal())
	})
}

func TestPredecessorIsRemovedOnlyAfterItsSuccessorHasCaughtUp(t *testing.T) {
	simulateVolumes(t, 3, "auto", func(f volumeFixture) {
		for range 100 { // more entries than a new voter may lack
			for i := range volumeGroups {
				f.Publish("", fmt.Sprint("q", i), "entry")
			}
		}
		f.LoseVolume(3)
		go f.Inject(fault.Fault{Kind: fault.LagGroup, Node: 2, Amount: time.Minute, Lasts: time.Minute})
		f.wantUnreadyFor(50*time.Second, 3)
		members := f.statusOf(1).Members
		if len(members) != 4 {
			f.t.Errorf("members = %+v, want the predecessor among them", members)
		}
		f.awaitProbes(3)
		check(f.t, f.Heal())
	})
}

// The predecessor and the first successor never have two votes of four, at whatever instant the second loss occurs.
func TestVolumeLostAgainDuringReplacement(t *testing.T) {
	for _, seconds := range cases(4, 2, 3, 5, 20) {
		t.Run(fmt.Sprint("after ", seconds, " s"), func(t *testing.T) {
			simulateVolumes(t, 3, "auto", func(f volumeFixture) {
				f.LoseVolume(3)
				<-time.After(time.Duration(seconds) * time.Second)
				f.LoseVolume(3)
				f.wantService()
				f.awaitProbes(3)
				check(f.t, f.Heal())
			})
		})
	}
}

func TestVolumeReturnsDuringReplacement(t *testing.T) {
	skipIfShort(t, "simulates several clusters for a minute each")
	for _, seconds := range []int{2, 3, 4, 5, 20} {
		t.Run(fmt.Sprint("after ", seconds, " s"), func(t *testing.T) {
			simulateVolumes(t, 3, "auto", func(f volumeFixture) {
				volume := f.LoseVolume(3)
				<-time.After(time.Duration(seconds) * time.Second)
				f.RestoreDisks(volume)
				f.awaitProbes(3)
				restart := f.Kill(2)
				f.wantService()
				restart()
				check(f.t, f.Heal())
			})
		})
	}
}

func TestLostMajorityWaitsForAVolume(t *testing.T) {
	skipIfShort(t, "simulates several clusters for a minute each")
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			simulateVolumes(t, nodes, "auto", func(f volumeFixture) {
				lost, _ := f.twoOfOneGroup()
				volume := f.LoseVolume(lost[0])
				f.LoseVolume(lost[1])
				f.wantUnreadyFor(45*time.Second, lost...)
				f.RestoreDisks(volume)
				f.awaitProbes(lost...)
				check(f.t, f.Heal())
				f.wantService()
			})
		})
	}
}

// Two nodes start from older disks, so only the volume that is missing at first has the newest messages.
func TestReturningVolumeSavesWhatRestoredDisksLack(t *testing.T) {
	simulateVolumes(t, 3, "manual", func(f volumeFixture) {
		older := f.SnapshotDisks()
		f.publishToAll()
		<-time.After(2 * time.Second) // until node 3 knows that they are committed
		newest := f.LoseVolume(3)
		f.RestoreDisks(older[:2]...)
		f.awaitProbes(3)
		<-time.After(5 * time.Second)
		f.RestoreDisks(newest)
		f.awaitProbes(3)
		for g := 1; g <= volumeGroups; g++ {
			isSaved := func(line string) bool {
				return strings.Contains(line, "overwritten") && slices.Contains(strings.Fields(line), fmt.Sprint("group=", g))
			}
			if !slices.ContainsFunc(strings.Split(f.Log(), "\n"), isSaved) {
				f.t.Errorf("the replica of group %d was not saved", g)
			}
		}
	})
}

func TestRestartedNodeIsUnreadyUntilItHasCaughtUp(t *testing.T) {
	simulateVolumes(t, 3, "auto", func(f volumeFixture) {
		restart := f.Kill(3)
		f.publishToAll()
		go f.Inject(fault.Fault{Kind: fault.LagGroup, Node: 2, Amount: time.Minute, Lasts: 20 * time.Second})
		restart()
		f.wantUnreadyFor(19*time.Second, 3)
		f.awaitProbes(3)
	})
}

func TestColdStartWithAbsentNodesGetsReady(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			simulateVolumes(t, nodes, "auto", func(f volumeFixture) {
				two, others := f.twoOfOneGroup()
				for _, n := range two[:nodes/2] {
					f.Kill(n)
				}
				f.RestoreDisks(f.SnapshotDisks()...)
				f.awaitProbes(slices.Concat(others, two[nodes/2:])...)
			})
		})
	}
}

func TestAddedNodesGetReady(t *testing.T) {
	skipIfShort(t, "grows a cluster beyond the voters of its metadata")
	simulateVolumes(t, 1, "auto", func(f volumeFixture) {
		for n := 2; n <= 6; n++ {
			f.Inject(fault.Fault{Kind: fault.Grow})
			f.awaitProbes(n)
		}
	})
}

func TestOneNodeIsReadyIfNoneCanCatchUp(t *testing.T) {
	simulateVolumes(t, 3, "auto", func(f volumeFixture) {
		go f.Inject(fault.Fault{Kind: fault.LagGroup, All: true, Amount: time.Hour, Lasts: time.Minute})
		f.RestoreDisks(f.SnapshotDisks()...)
		<-time.After(50 * time.Second)
		unready := slices.DeleteFunc([]int{1, 2, 3}, f.passesProbe)
		if len(unready) != 2 {
			f.t.Errorf("the nodes %v are unready, want two", unready)
		}
		f.awaitProbes(1, 2, 3)
	})
}
