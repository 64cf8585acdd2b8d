package network

import (
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"net/netip"
	"time"
)

// Hash covers every byte that was sent, with its time, its addresses and the order of the writes. Clients see
// nothing else, so it covers their history too.
func (n *Network) Hash() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic
}

// record adds a write to the hash. The caller holds n.mu.
func (n *Network) record(from, to netip.AddrPort, data []byte) {
	event := binary.LittleEndian.AppendUint64(make([]byte, 0, 64), n.traffic)
	event = binary.LittleEndian.AppendUint64(event, uint64(time.Now().UnixNano()))
	event = binary.LittleEndian.AppendUint32(event, crc32.ChecksumIEEE(data))
	event, _ = from.AppendBinary(event) // never fails
	event, _ = to.AppendBinary(event)
	hash := fnv.New64a()
	hash.Write(event)
	n.traffic = hash.Sum64()
}
