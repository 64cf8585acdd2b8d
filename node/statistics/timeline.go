package statistics

import (
	"maps"
	"sync"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// timeline holds the samples that one process of a node has taken. The process records them in its Sampler,
// and the other nodes keep copies.
type timeline struct {
	node string

	mu              sync.Mutex // guards the fields below
	id              uint64     // random; it changes if the Sampler discards its samples
	tick            int64      // the latest recorded tick
	totals          [len(totalSpans)]series
	metadataIndexes series // metadata log index at each tick
	objects         *store
	coarse          [len(coarseBytes)]*store
	states          []clusterState      // oldest first
	led             map[mq.GroupID]bool // the groups that the node has led
	// lengths has the latest recorded length of queues and vhosts. It is their value at all ticks for which
	// the stores have no series. An absent length is 0.
	lengths       map[key]length
	deletedVHosts map[string]int64 // the tick of each recent deletion
	totalsOnly    bool             // a copy that has discarded its queues and exchanges
}

// length is the depth of a queue or a vhost, and the tick at which it was recorded.
type length struct {
	shard.Depth
	tick int64
}

// lengthBytes is the approximate size of an entry of timeline.lengths.
const lengthBytes = 112

// clear discards all samples. The stores get their memory limits divided by share.
func (t *timeline) clear(id uint64, completeSince int64, share int) {
	t.id, t.totals, t.metadataIndexes, t.states = id, [len(totalSpans)]series{}, series{}, nil
	t.led, t.lengths, t.deletedVHosts = map[mq.GroupID]bool{}, map[key]length{}, map[string]int64{}
	t.objects = newStore(objectTicks, objectBytes/share)
	for level := range t.coarse {
		t.coarse[level] = newStore(totalSpans[level+1].keep, coarseBytes[level]/share)
	}
	for _, st := range t.stores() {
		st.completeSince = completeSince
	}
}

// stores returns the stores of objects, the finest first.
func (t *timeline) stores() []*store { return append([]*store{t.objects}, t.coarse[:]...) }

// nodeSeries returns the series that belong to no object, each with its retention.
func (t *timeline) nodeSeries() (all []*series, keep []int64) {
	for i, span := range totalSpans {
		all, keep = append(all, &t.totals[i]), append(keep, span.keep)
	}
	return append(all, &t.metadataIndexes), append(keep, queueTicks)
}

// addLengths adds a row of a queue or a vhost. Both kinds of rows begin with the ready and the unacknowledged
// messages.
func (t *timeline) addLengths(k key, before, row []int64) {
	t.objects.add(k, t.tick, before, row)
	t.setLength(k, shard.Depth{Ready: uint64(row[0]), Unacked: uint64(row[1])})
}

func (t *timeline) setLength(k key, d shard.Depth) {
	if t.lengths[k].Depth != d {
		t.lengths[k] = length{d, t.tick}
	}
}

// withLength replaces the lengths in the row of a queue or a vhost by the latest recorded ones.
func (t *timeline) withLength(k key, row []int64) []int64 {
	row[0], row[1] = int64(t.lengths[k].Ready), int64(t.lengths[k].Unacked)
	return row
}

// pruneLengths discards the lengths of deleted queues. It keeps a length of 0 and the deletion of a vhost until
// every copy has either received them, or is too old to be updated.
func (t *timeline) pruneLengths(v *meta.View) {
	isOld := func(tick int64) bool { return tick < t.tick-objectTicks }
	maps.DeleteFunc(t.lengths, func(k key, l length) bool {
		return l.Depth == shard.Depth{} && isOld(l.tick) || k.Kind == byte(api.ObjectQueue) && v.IsDeleted(mq.QueueID(k.ID))
	})
	maps.DeleteFunc(t.deletedVHosts, func(_ string, tick int64) bool { return isOld(tick) })
}

// removeObjects discards the samples of the matching objects.
func (t *timeline) removeObjects(match func(key) bool) {
	for _, st := range t.stores() {
		for k := range st.byKey {
			if match(k) {
				st.remove(k)
			}
		}
	}
	maps.DeleteFunc(t.lengths, func(k key, _ length) bool { return match(k) })
}

// removeVHosts discards the samples of deleted vhosts and of their exchanges.
func (t *timeline) removeVHosts(deleted map[string]bool) {
	if len(deleted) > 0 {
		t.removeObjects(func(k key) bool { return deleted[k.VHost] })
	}
}

// bytes returns the approximate memory of the objects' samples.
func (t *timeline) bytes() int {
	sum := lengthBytes * len(t.lengths)
	for _, st := range t.stores() {
		sum += st.bytes
	}
	return sum
}
