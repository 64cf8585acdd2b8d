package placement

import (
	"maps"
	"slices"
)

// Imbalance returns the groups with the most and the fewest queues, and whether the difference justifies
// moving queues. The threshold is high: a queue starts on the node that its client is connected to, and
// should stay there as long as the other nodes have work too.
func Imbalance(queueCounts map[uint64]int) (largest, smallest uint64, exceeded bool) {
	for _, g := range slices.Sorted(maps.Keys(queueCounts)) {
		if largest == 0 || queueCounts[g] > queueCounts[largest] {
			largest = g
		}
		if smallest == 0 || queueCounts[g] < queueCounts[smallest] {
			smallest = g
		}
	}
	return largest, smallest, queueCounts[largest] > 2*queueCounts[smallest]+2
}
