package management

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/node/nodetest"
)

const manyQueues = 120

// startWithManyQueues returns three nodes with queues q0, q1 and so on. Each has one message, with the ID id0, id1 and so on.
func startWithManyQueues(t *testing.T) []*nodetest.Node {
	_, nodes := nodetest.StartOnOwnHosts(t, 3)
	ch := nodes[0].Channel()
	for i := range manyQueues {
		nodetest.Declare(t, ch, fmt.Sprint("q", i))
	}
	for i := range manyQueues {
		publishWithID(t, ch, "", fmt.Sprint("q", i), fmt.Sprint("id", i, "."))
	}
	return nodes
}

func TestSiftRulesOutExactlyTheQueuesWithoutAMatch(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startWithManyQueues(t)
		publishWithID(t, nodes[1].Channel(), "", "q99", "id7.")

		queues := slices.Collect(nodes[1].Broker.View().EachQueue("/"))
		ruledOut := nodes[1].Broker.Sift(t.Context(), queues, "id7.")
		left := slices.DeleteFunc(queues, func(q *meta.Queue) bool { return slices.Contains(ruledOut, q.ID) })
		if len(left) != 2 || left[0].Name != "q7" || left[1].Name != "q99" {
			t.Errorf("%d queues are left, want q7 and q99", len(left))
		}
	})
}

func TestRestoreOfManyQueuesAddsEachMessageOnce(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, file := startWithManyQueues(t), filepath.Join(t.TempDir(), "all.backup")
		nodes[0].ExpectCtl("", "backup", file)

		ch := nodes[0].Channel()
		for i := range manyQueues / 2 {
			nodetest.GetBody(t, ch, fmt.Sprint("q", 2*i))
		}
		nodes[0].ExpectCtl(fmt.Sprintf("%d messages restored; 0 skipped as already restored.\n%[1]d messages skipped, because they are still", manyQueues/2), "restore", file)
		nodes[0].ExpectCtl("0 messages restored", "restore", file)
	})
}
