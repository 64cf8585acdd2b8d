// Package cow provides a copy-on-write ordered set and integer map. Copying one is O(1) and yields an
// independent value; a change copies only the nodes on the path to the item. Concurrent reads are safe.
package cow

// Edit is an ownership token for a series of changes. Nodes created under an Edit are modified in place by
// later changes with the same Edit. After copying a Set or Map, the caller must use a new Edit to change
// either copy.
type Edit struct{ _ byte } // nonzero size, so that each Edit has a distinct address
