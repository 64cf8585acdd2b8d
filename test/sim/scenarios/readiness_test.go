package scenarios

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/harness/fault"
)

// reactionTime is how long a health check may disagree with what clients experience.
const reactionTime = 10 * time.Second

// passing returns those of the nodes that pass a health check.
func (f *fixture) passing(path string, nodes ...int) []int {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int) bool {
		status, _ := f.request(n, http.MethodGet, path, "")
		return status != http.StatusOK
	})
}

func (f *fixture) requireReadyThroughout(duration time.Duration, nodes ...int) {
	f.t.Helper()
	for start := time.Now(); time.Since(start) < duration; <-time.After(50 * time.Millisecond) {
		for _, n := range nodes {
			status, response := f.request(n, http.MethodGet, "/readyz", "")
			if status != http.StatusOK {
				f.t.Fatalf("node %d after %v: %s", n, time.Since(start), response)
			}
		}
	}
}

func (f *fixture) requireOnlyReady(nodes ...int) {
	f.t.Helper()
	checkEqual(f.t, "ready nodes", f.passing("/readyz", 1, 2, 3), nodes)
}

func nodesExcept(node int) []int {
	return slices.DeleteFunc([]int{1, 2, 3}, func(n int) bool { return n == node })
}

func (f *fixture) metadataLeaderNumber() int {
	s := f.status()
	return 1 + slices.IndexFunc(s.Members, func(m api.Member) bool { return m.ID == s.Groups[0].Leader })
}

func (f *fixture) requireConfirmWithin(limit time.Duration, node int) {
	f.t.Helper()
	start := time.Now()
	f.Via = node - 1
	f.Publish("", "q", strings.Repeat("m", 4000))
	if time.Since(start) > limit {
		f.t.Errorf("a confirm on node %d took %v", node, time.Since(start))
	}
}

func TestElectionLeavesSurvivorsReady(t *testing.T) {
	for _, kind := range []fault.Kind{fault.Kill, fault.Freeze, fault.Isolate, fault.Restart} {
		t.Run(string(kind), func(t *testing.T) {
			simulate(t, 3, func(f *fixture) {
				lost := f.metadataLeaderNumber()
				go f.Inject(fault.Fault{Kind: kind, Node: lost - 1, Lasts: 12 * time.Second})
				f.requireReadyThroughout(25*time.Second, nodesExcept(lost)...)
			}, withThreeGroups)
		})
	}
}

func TestBlockingNodeIsUnreadyWhileAnotherIsHealthier(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.setDiskFreeLimit(3, moreThanAnyDisk)
		f.requireReadyThroughout(reactionTime, 1, 2)
		f.requireOnlyReady(1, 2)
		checkEqual(t, "started nodes", f.passing("/api/health/checks/metadata-store/initialized", 3), []int{3})
		f.requireInResponse(3, "/metrics", "warren_node_ready 0")
		f.requireInResponse(1, "/api/warren/findings", f.Name(3)+" is not ready")

		f.setDiskFreeLimit(2, moreThanAnyDisk) // which blocks the publishers of node 1 too
		f.requireReadyThroughout(reactionTime, 1, 2)
		f.requireOnlyReady(1, 2, 3)

		f.setDiskFreeLimit(2, "1")
		f.setDiskFreeLimit(3, "1")
		f.requireReadyThroughout(reactionTime, 1, 2, 3)
	}, withThreeGroups)
}

func TestFullNodeIsUnreadyWhileAnotherHasRoom(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		first := f.Connect()
		<-time.After(reactionTime)
		f.requireOnlyReady(2, 3)
		f.requireInResponse(2, "/api/warren/findings", "refuses new clients: it has reached connection_max")

		for f.Via = 1; f.Via < 3; f.Via++ {
			f.Connect()
		}
		<-time.After(reactionTime)
		f.requireOnlyReady(1, 2, 3)
		checkEqual(t, "nodes with room", f.passing("/api/health/checks/below-node-connection-limit", 1, 2, 3), []int{})

		check(t, first.Close())
		<-time.After(reactionTime)
		f.requireOnlyReady(1)
	}, func(cfg *settings.Config) { cfg.ConnectionMax = 1 })
}

func TestNodeThatCannotRouteIsUnready(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		leader := f.metadataLeaderNumber()
		stale := leader%3 + 1
		f.Via = stale - 1
		ch := f.Channel()
		go f.Inject(fault.Fault{Kind: fault.LagMetadata, Node: stale - 1, Amount: time.Minute, Lasts: 20 * time.Second})
		f.Via = leader - 1
		f.DeclareQueue("q", nil)
		check(t, ch.Publish("", "q", false, false, amqp091.Publishing{}))
		f.requireReadyThroughout(reactionTime, nodesExcept(stale)...)
		f.requireOnlyReady(nodesExcept(stale)...)
		<-time.After(2 * reactionTime)
		f.requireOnlyReady(1, 2, 3)
	})
}

func TestLeaderThatAppliesNothingGivesWay(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		stuck := f.leaderOfOnlyQueue()
		go f.Inject(fault.Fault{Kind: fault.LagGroup, Node: stuck - 1, Amount: time.Minute, Lasts: 20 * time.Second})
		f.requireConfirmWithin(reactionTime, stuck%3+1)
		f.requireInResponse(stuck, "/metrics", `warren_node_unfit{reason="no_commits"} 1`)
		f.requireReadyThroughout(20*time.Second, nodesExcept(stuck)...)
		checkEqual(t, "messages", f.Ready("q"), 1)
	}, func(cfg *settings.Config) { cfg.Groups = 1 })
}

func TestNodeBehindSmallMTUIsLeftOutUntilItIsRepaired(t *testing.T) {
	for name, c := range map[string]struct {
		bothDirections bool
		secret         []byte
	}{"outbound": {}, "both directions": {true, nil}, "with TLS": {true, []byte("0123456789abcdef")}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(f *fixture) {
				f.DeclareQueue("q", nil)
				sick := f.leaderOfOnlyQueue()
				healthy := nodesExcept(sick)
				go f.Inject(fault.Fault{Kind: fault.SmallMTUAtNode, Node: sick - 1, All: c.bothDirections, Lasts: 40 * time.Second})
				reacted := time.After(reactionTime)
				f.requireConfirmWithin(reactionTime, healthy[0])
				<-reacted
				for range 25 {
					f.requireOnlyReady(healthy...)
					f.requireConfirmWithin(time.Second, healthy[1])
					<-time.After(time.Second)
				}
				f.requireInResponse(healthy[0], "/api/warren/findings", "and "+f.Name(sick)+" drops large packets")
				<-time.After(2 * reactionTime)
				f.requireOnlyReady(1, 2, 3)
				f.requireConfirmWithin(time.Second, sick)
			}, func(cfg *settings.Config) { cfg.Secret = c.secret })
		})
	}
}

func TestPathWithSmallMTUIsRelayed(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		leader := f.leaderOfOnlyQueue()
		go f.Inject(fault.Fault{Kind: fault.SmallMTU, Node: leader - 1, Peer: leader, All: true, Lasts: 30 * time.Second})
		<-time.After(reactionTime)
		for range 15 {
			f.requireConfirmWithin(time.Second, leader%3+1)
			f.requireReadyThroughout(time.Second, 1, 2, 3)
		}
	})
}

// withoutTLS turns TLS off. The simulated network has no small segments, so its handshake would never pass.
func withoutTLS(cfg *settings.Config) { cfg.Secret = nil }

func TestPathsWithSmallMTUAreKeptIfNothingIsBetter(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		simulate(t, nodes, func(f *fixture) {
			f.DeclareQueue("q", nil)
			go f.Inject(fault.Fault{Kind: fault.SmallMTUEverywhere, Lasts: 50 * time.Second})
			start := time.Now()
			<-time.After(2 * reactionTime)
			for i := range 15 {
				f.Via = i % nodes
				f.Publish("", "q", "small")
				<-time.After(time.Second)
			}
			checkEqual(t, "the confirms came before the repair", time.Since(start) < 50*time.Second, true)
		}, withoutTLS)
	}
}

func TestNodeWithSmallMTUIsUsedAgainWhenAnotherFails(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		go f.Inject(fault.Fault{Kind: fault.SmallMTUAtNode, Node: 2, Lasts: 70 * time.Second})
		<-time.After(2 * reactionTime)
		f.requireOnlyReady(1, 2)

		defer f.Kill(2)()
		start := time.Now()
		f.Publish("", "q", "small")
		checkEqual(t, "the confirm came before the repair", time.Since(start) < 3*reactionTime, true)
	}, withoutTLS)
}

func TestSmallMTUIsNamedWhenItStallsTheHandshakeOfARestartedNode(t *testing.T) {
	for _, bothDirections := range []bool{false, true} {
		simulate(t, 3, func(f *fixture) {
			restart := f.Kill(3)
			go f.Inject(fault.Fault{Kind: fault.SmallMTUAtNode, Node: 2, All: bothDirections, Lasts: 40 * time.Second})
			go restart()
			<-time.After(2 * reactionTime)
			f.requireInResponse(3, "/readyz", "check the MTU")
			f.requireInResponse(1, "/api/warren/findings", "and "+f.Name(3)+" drops large packets")
		}, func(cfg *settings.Config) { cfg.Secret = []byte("0123456789abcdef") })
	}
}
