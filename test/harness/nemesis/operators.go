package nemesis

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"warren/test/harness"
	"warren/test/harness/fault"
	"warren/test/harness/past"
)

// commandTimeout is how long an operator command is retried.
const commandTimeout = 2 * time.Minute

// runCtl retries a `warren ctl` command on a node until it succeeds. It calls injectFault while the command
// runs.
func (r *Run) runCtl(injectFault func(*Run, *rand.Rand), rnd *rand.Rand, node int, args ...string) {
	r.t.Helper()
	command := strings.Join(args, " ")
	r.recordEvent("%s on %d begins", command, node)
	type result struct {
		output string
		ok     bool
	}
	done := make(chan result, 1)
	go func() {
		var last result
		for end := time.Now().Add(commandTimeout); !last.ok && time.Now().Before(end); {
			output, err := r.Cluster.Node(node).Ctl(args...)
			last = result{output, err == nil || strings.Contains(output, "there is no node")} // an earlier attempt succeeded but its response was lost
		}
		done <- last
	}()
	injectFault(r, rnd)
	if last := <-done; !last.ok {
		r.t.Fatalf("%s on node%d does not succeed in %v: %s", command, node, commandTimeout, last.output)
	}
	r.recordEvent("%s on %d has succeeded", command, node)
}

// maybeNetworkFault injects a short network fault or just pauses.
func maybeNetworkFault(r *Run, rnd *rand.Rand) {
	if r.net == nil {
		r.Pause(randDuration(rnd, 0, 1000))
		return
	}
	x, y, _ := r.pickNodes(rnd)
	switch rnd.IntN(6) {
	case 0:
		r.SetLinks("isolate one node", randCut(rnd), r.NodeLinks(x)...)
	case 1:
		r.SetLinks("one link", randCut(rnd), BothDirections(x, y)...)
	case 2:
		r.SetLinks("one direction", randCut(rnd), r.linksOf(fault.OneWay, x, y)...)
	case 3:
		r.SetLinks("all links", lossy(5+rnd.IntN(16)), r.linksOf(fault.LossyLinks, 0, 0)...)
	default:
		r.Pause(randDuration(rnd, 0, 1000))
		return
	}
	r.Pause(randDuration(rnd, 200, 5000))
	r.heal()
}

// awaitRedundancy waits until the cluster can tolerate the loss of any one node.
func (r *Run) awaitRedundancy() {
	r.t.Helper()
	var reason string
	harness.Await(r.t, "the cluster tolerates the loss of any one node", func() bool {
		if reason = r.healthProblem(); reason != "" {
			return false
		}
		for i := 1; i <= r.nodeCount; i++ {
			out, err := r.Cluster.Node(i).Ctl("--timeout", "10", "await_online_quorum_plus_one")
			if err != nil {
				reason = out
				return false
			}
		}
		return true
	}, func() string { return reason })
}

// startEmpty starts a node without data under the name and address of a removed node. Until the node has
// joined, it counts toward no majority, so the schedule may cut only the new node's links.
func (r *Run) startEmpty(node int) {
	r.t.Helper()
	n := r.Cluster.Node(node)
	if err := os.Rename(n.Dir(), fmt.Sprintf("%s.until.%d", n.Dir(), time.Now().UnixMilli())); err != nil {
		r.t.Fatal(err)
	}
	r.conditions[node] = past.Joining
	r.recordEvent("a new %d starts", node)
	n.Start()
}

// maybeCutLinkOf returns a step that briefly cuts one of node's links, half of the time.
func maybeCutLinkOf(node int) func(*Run, *rand.Rand) {
	return func(r *Run, rnd *rand.Rand) {
		if rnd.IntN(2) == 0 {
			return
		}
		r.SetLinks("one link of the new node", randCut(rnd), BothDirections(node, r.pickOther(rnd, node))...)
		r.Pause(randDuration(rnd, 500, 5000))
		r.heal()
	}
}

// awaitJoined waits until a new node is a full member.
func (r *Run) awaitJoined(node int) {
	r.t.Helper()
	r.awaitRedundancy()
	r.conditions[node] = past.Healthy
	r.recordEvent("the new %d has joined", node)
}

// pickOther returns a random node other than except.
func (r *Run) pickOther(rnd *rand.Rand, except int) int {
	return (except+rnd.IntN(r.nodeCount-1))%r.nodeCount + 1
}

func drainAndRevive(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.conditions[x] = past.Draining
	r.runCtl(maybeNetworkFault, rnd, x, "drain")
	maybeNetworkFault(r, rnd)
	r.runCtl(maybeNetworkFault, rnd, x, "revive")
	r.conditions[x] = past.Healthy
	r.recordEvent("%d is back", x)
}

// rollingRestart gracefully restarts each node in turn, as in an upgrade.
func rollingRestart(r *Run, rnd *rand.Rand) {
	for _, i := range rnd.Perm(r.nodeCount) {
		r.Stop(i + 1)
		maybeNetworkFault(r, rnd)
		r.Start(i + 1)
		r.awaitRedundancy()
	}
}

// shrinkAndJoin removes a node permanently and adds a new one.
func shrinkAndJoin(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	n := r.Cluster.Node(x)
	n.AllowExit()
	r.conditions[x] = past.Draining
	r.runCtl(maybeNetworkFault, rnd, y, "shrink", n.Name())
	if code := n.AwaitExit(); code == 0 {
		r.t.Errorf("%s was removed, but exited with code 0", n.Name())
	}
	r.conditions[x] = past.Dead
	r.recordEvent("%d has left", x)
	maybeNetworkFault(r, rnd)
	r.startEmpty(x)
	maybeCutLinkOf(x)(r, rnd)
	r.awaitJoined(x)
	maybeNetworkFault(r, rnd)
}

// replaceLostNode kills a node permanently and adds a new one, either before or after running
// forget_cluster_node.
func replaceLostNode(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.Kill(x)
	maybeNetworkFault(r, rnd)
	forget := []string{"forget_cluster_node", r.Cluster.Node(x).Name()}
	if rnd.IntN(2) == 0 {
		r.startEmpty(x)
		r.runCtl(maybeCutLinkOf(x), rnd, y, forget...)
	} else {
		r.runCtl(maybeNetworkFault, rnd, y, forget...)
		r.startEmpty(x)
		maybeCutLinkOf(x)(r, rnd)
	}
	r.awaitJoined(x)
	maybeNetworkFault(r, rnd)
}

// moveAfter is how long a node must be down before its replicas move, in schedules that enable moves.
const moveAfter = time.Second

// forceReplicaMoves adds a node, so that there are more nodes than replicas, and then keeps random nodes down
// long enough for their replicas to move.
func forceReplicaMoves(r *Run, rnd *rand.Rand) {
	r.addNode()
	r.awaitRedundancy()
	for range 3 {
		x, _, _ := r.pickNodes(rnd)
		r.Kill(x)
		r.Pause(randDuration(rnd, 1000, 12_000))
		maybeNetworkFault(r, rnd)
		r.Start(x)
		maybeNetworkFault(r, rnd)
		r.awaitRedundancy()
	}
}

// randomOperations runs three random operator procedures in sequence.
func randomOperations(r *Run, rnd *rand.Rand) {
	operations := []func(*Run, *rand.Rand){drainAndRevive, rollingRestart, shrinkAndJoin, replaceLostNode}
	for range 3 {
		operations[rnd.IntN(len(operations))](r, rnd)
		r.awaitRedundancy()
	}
}
