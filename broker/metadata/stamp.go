package metadata

// ChunkStamp returns the mq.Delivery.Stamp of the messages in a stream's chunk. It is the chunk's time, because a
// restored stream repeats offsets only later. A chunk that is older than the stamps has none, so its messages keep the
// identities under which links have forwarded them.
func (m *Replica) ChunkStamp(timeMs int64) uint32 {
	if timeMs <= m.View().StampsSinceMs() {
		return 0
	}
	return uint32(timeMs)
}
