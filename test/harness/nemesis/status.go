package nemesis

import (
	"strconv"
	"strings"
	"time"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
)

// healthProblem describes why the cluster is unhealthy, or returns "".
func (b *Testbed) healthProblem() string {
	var nodes []harness.Site
	for i := 1; i <= b.nodeCount; i++ {
		nodes = append(nodes, b.Cluster.Node(i).Site())
	}
	return harness.HealthProblem(nodes)
}

func nodeNumbers(st api.Status) map[string]int {
	node := map[string]int{}
	for _, m := range st.Members {
		node[m.ID], _ = strconv.Atoi(strings.TrimPrefix(m.Name, "node"))
	}
	return node
}

// groupLeaders returns the leader of the metadata group and of each queue group, as reported by node 1. An
// unknown leader is 0.
func (b *Testbed) groupLeaders() (leaders []int) {
	b.t.Helper()
	st, err := b.Cluster.Status(1)
	if err != nil {
		b.t.Fatal(err)
	}
	node := nodeNumbers(st)
	for _, g := range st.Groups {
		leaders = append(leaders, node[g.Leader])
	}
	return leaders
}

// Replicas returns the nodes that hold a replica of a queue.
func (b *Testbed) Replicas(queue string) (nodes []int) {
	b.t.Helper()
	harness.Await(b.t, "replicas of "+queue, func() bool {
		st, err := b.Cluster.Status(1)
		if err != nil {
			return false
		}
		node := nodeNumbers(st)
		for _, q := range st.Queues {
			for _, g := range st.Groups {
				if q.Name != queue || g.ID != q.Group {
					continue
				}
				for _, id := range g.Replicas {
					nodes = append(nodes, node[id])
				}
			}
		}
		return len(nodes) > 0
	}, nil)
	return nodes
}

// Leaders waits until some queue group is led by a node other than the metadata leader. It returns the
// numbers of the metadata leader, of that queue group's leader, and of a third node.
func (b *Testbed) Leaders() (metadataLeader, queueLeader, other int) {
	b.t.Helper()
	harness.Await(b.t, "the metadata group and a queue group have different leaders", func() bool {
		st, err := b.Cluster.Status(1)
		if err != nil {
			return false
		}
		node := nodeNumbers(st)
		metadataLeader, queueLeader = 0, 0
		for _, g := range st.Groups {
			switch leader := node[g.Leader]; {
			case g.ID == 0:
				metadataLeader = leader
			case leader != metadataLeader:
				queueLeader = leader
			}
		}
		return metadataLeader != 0 && queueLeader != 0
	}, nil)
	for other = 1; other == metadataLeader || other == queueLeader; other++ {
	}
	b.t.Logf("%s: node%d leads the metadata group, node%d leads a queue group, node%d is the third node",
		load.FormatTime(time.Now()), metadataLeader, queueLeader, other)
	return metadataLeader, queueLeader, other
}

// HealAndWait restores the network and waits until the cluster is healthy.
func (b *Testbed) HealAndWait() {
	b.t.Helper()
	b.heal()
	harness.Await(b.t, "the cluster is healthy", func() bool { return b.healthProblem() == "" }, b.healthProblem)
}
