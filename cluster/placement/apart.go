package placement

import (
	"maps"
	"slices"
)

// Apart names the group that has most queues and the one that has least, and says whether they are
// so far apart that it is worth taking queues from the one to the other: what a client declares is
// on the node that it is connected to, and should stay there while the others have something to do, too.
func Apart(count map[uint64]int) (most, least uint64, exceeded bool) {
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
