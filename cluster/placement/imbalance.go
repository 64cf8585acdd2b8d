package placement

import (
	"maps"
	"slices"
)

// Imbalance returns the groups with the most and the fewest queues, and whether the difference justifies
// moving queues. The threshold is high: a queue starts on the node that its client is connected to, and
// should stay there as long as the other nodes have work too.
func Imbalance(count map[uint64]int) (most, least uint64, exceeded bool) {
	for _, g := range slices.Sorted(maps.Keys(count)) {
		if most == 0 || count[g] > count[most] {
			most = g
		}
		if least == 0 || count[g] < count[least] {
			least = g
		}
	}
	return most, least, count[most] > 2*count[least]+2
}
