package network

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"net/netip"
	"os"
	"time"
)

// Hash covers every byte that was sent, with its time, its addresses and the order of the writes. Clients see
// nothing else, so it covers their history too.
func (n *Network) Hash() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic
}

// createTrafficLog creates the file that TRAFFIC names, or returns nil. It shows where two runs begin to differ.
func createTrafficLog() *os.File {
	path := os.Getenv("TRAFFIC")
	if path == "" {
		return nil
	}
	f, err := os.Create(path)
	if err != nil {
		panic(fmt.Sprint("TRAFFIC: ", err))
	}
	return f
}

// record adds a write to the hash. The caller holds n.mu.
func (n *Network) record(from, to netip.AddrPort, data []byte) {
	if n.trafficLog != nil {
		fmt.Fprintf(n.trafficLog, "%s %v %v %q\n", time.Now().Format("04:05.000000000"), from, to, data)
	}
	event := binary.LittleEndian.AppendUint64(make([]byte, 0, 64), n.traffic)
	event = binary.LittleEndian.AppendUint64(event, uint64(time.Now().UnixNano()))
	event = binary.LittleEndian.AppendUint32(event, crc32.ChecksumIEEE(data))
	event, _ = from.AppendBinary(event) // never fails
	event, _ = to.AppendBinary(event)
	hash := fnv.New64a()
	hash.Write(event)
	n.traffic = hash.Sum64()
}
