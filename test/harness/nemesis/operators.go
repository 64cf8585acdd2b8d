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

// commandMax is how long an operator tries a command again.
const commandMax = 2 * time.Minute

// operate runs a command of operators on a node, again until it succeeds, and does
// something else meanwhile.
func (r *Run) operate(meanwhile func(*Run, *rand.Rand), rnd *rand.Rand, node int, words ...string) {
	r.t.Helper()
	command := strings.Join(words, " ")
	r.note("%s on %d begins", command, node)
	type result struct {
		said string
		ok   bool
	}
	done := make(chan result, 1)
	go func() {
		var last result
		for end := time.Now().Add(commandMax); !last.ok && time.Now().Before(end); {
			said, err := r.Cluster.Node(node).Ctl(words...)
			last = result{said, err == nil || strings.Contains(said, "there is no node")} // an answer was lost
		}
		done <- last
	}()
	meanwhile(r, rnd)
	if last := <-done; !last.ok {
		r.t.Fatalf("%s on node%d does not succeed in %v: %s", command, node, commandMax, last.said)
	}
	r.note("%s on %d has succeeded", command, node)
}

// weather is a short fault of the network, or none.
func weather(r *Run, rnd *rand.Rand) {
	if r.net == nil {
		r.Pause(some(rnd, 0, 1000))
		return
	}
	x, y, _ := r.someone(rnd)
	switch rnd.IntN(6) {
	case 0:
		r.Set("one alone", wall(rnd), r.Around(x)...)
	case 1:
		r.Set("one link", wall(rnd), Both(x, y)...)
	case 2:
		r.Set("one direction", wall(rnd), r.linksOf(fault.OneWay, x, y)...)
	case 3:
		r.Set("all links", lossy(5+rnd.IntN(16)), r.linksOf(fault.LossyLinks, 0, 0)...)
	default:
		r.Pause(some(rnd, 0, 1000))
		return
	}
	r.Pause(some(rnd, 200, 5000))
	r.heal()
}

// settled waits until the cluster can do without any one node.
func (r *Run) settled() {
	r.t.Helper()
	var said string
	harness.Await(r.t, "the cluster can do without any one node", func() bool {
		if said = r.ailing(); said != "" {
			return false
		}
		for i := 1; i <= r.n; i++ {
			out, err := r.Cluster.Node(i).Ctl("--timeout", "10", "await_online_quorum_plus_one")
			if err != nil {
				said = out
				return false
			}
		}
		return true
	}, func() string { return said })
}

// fresh starts a node without data that has the name and the address of one that has gone.
// It counts for no majority until it has joined, and only its own links may fail until then.
func (r *Run) fresh(node int) {
	r.t.Helper()
	n := r.Cluster.Node(node)
	if err := os.Rename(n.Dir(), fmt.Sprintf("%s.until.%d", n.Dir(), time.Now().UnixMilli())); err != nil {
		r.t.Fatal(err)
	}
	r.nodes[node] = past.Coming
	r.note("a new %d starts", node)
	n.Start()
}

// obstacle is a fault of a link that a newcomer has, or none.
func obstacle(newcomer int) func(*Run, *rand.Rand) {
	return func(r *Run, rnd *rand.Rand) {
		if rnd.IntN(2) == 0 {
			return
		}
		r.Set("the newcomer and one", wall(rnd), Both(newcomer, r.other(rnd, newcomer))...)
		r.Pause(some(rnd, 500, 5000))
		r.heal()
	}
}

// joined waits until a newcomer counts as the others do.
func (r *Run) joined(node int) {
	r.t.Helper()
	r.settled()
	r.nodes[node] = past.Well
	r.note("the new %d has joined", node)
}

// other draws a node besides one.
func (r *Run) other(rnd *rand.Rand, than int) int { return (than+rnd.IntN(r.n-1))%r.n + 1 }

// maintenance drains a node and revives it.
func maintenance(r *Run, rnd *rand.Rand) {
	x, _, _ := r.someone(rnd)
	r.nodes[x] = past.Resting
	r.operate(weather, rnd, x, "drain")
	weather(r, rnd)
	r.operate(weather, rnd, x, "revive")
	r.nodes[x] = past.Well
	r.note("%d is back", x)
}

// rollingRestart stops one node after another in order, as for an upgrade.
func rollingRestart(r *Run, rnd *rand.Rand) {
	for _, i := range rnd.Perm(r.n) {
		r.Stop(i + 1)
		weather(r, rnd)
		r.Start(i + 1)
		r.settled()
	}
}

// leaving has a node leave for good, and another one come.
func leaving(r *Run, rnd *rand.Rand) {
	x, y, _ := r.someone(rnd)
	n := r.Cluster.Node(x)
	n.MayEnd()
	r.nodes[x] = past.Resting
	r.operate(weather, rnd, y, "shrink", n.Name())
	if code := n.AwaitEnd(); code == 0 {
		r.t.Errorf("%s was removed, and ends as if it had been stopped", n.Name())
	}
	r.nodes[x] = past.Dead
	r.note("%d has left", x)
	weather(r, rnd)
	r.fresh(x)
	obstacle(x)(r, rnd)
	r.joined(x)
	weather(r, rnd)
}

// replacement has a node lost for ever, and another one come before or after that is said.
func replacement(r *Run, rnd *rand.Rand) {
	x, y, _ := r.someone(rnd)
	r.Kill(x)
	weather(r, rnd)
	forget := []string{"forget_cluster_node", r.Cluster.Node(x).Name()}
	if rnd.IntN(2) == 0 {
		r.fresh(x)
		r.operate(obstacle(x), rnd, y, forget...)
	} else {
		r.operate(weather, rnd, y, forget...)
		r.fresh(x)
		obstacle(x)(r, rnd)
	}
	r.joined(x)
	weather(r, rnd)
}

// moveAfter is how long a node is down before its replicas move, where that is wanted.
const moveAfter = time.Second

// movingReplicas has one node more than there are replicas, and each in turn down for so
// long that others get what it has.
func movingReplicas(r *Run, rnd *rand.Rand) {
	r.join()
	r.settled()
	for range 3 {
		x, _, _ := r.someone(rnd)
		r.Kill(x)
		r.Pause(some(rnd, 1000, 12_000))
		weather(r, rnd)
		r.Start(x)
		weather(r, rnd)
		r.settled()
	}
}

// operators do several of these things, one after the other.
func operators(r *Run, rnd *rand.Rand) {
	works := []func(*Run, *rand.Rand){maintenance, rollingRestart, leaving, replacement}
	for range 3 {
		works[rnd.IntN(len(works))](r, rnd)
		r.settled()
	}
}
