package envelope

import (
	"maps"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The sockets' queues are read every socketPeriod. That takes long on a machine with many sockets, so the pause is at
// least socketPauseFactor times as long.
const socketPeriod, socketPauseFactor = 250 * time.Millisecond, 5

// watchSockets measures the buffers of each node's client connections, for which a container is charged.
func (r *run) watchSockets() {
	for pause := socketPeriod; sleep(r.ctx, pause); {
		start := time.Now()
		table, _ := os.ReadFile("/proc/net/tcp")
		queued := queuedBytesByPort(string(table))
		pause = max(socketPeriod, socketPauseFactor*time.Since(start))
		for _, n := range r.nodes {
			var bytes int64
			for _, address := range slices.Compact(slices.Sorted(maps.Values(n.listeners))) {
				bytes += queued[netip.MustParseAddrPort(address).Port()]
			}
			n.socketBytes.Store(bytes)
		}
	}
}

// queuedBytesByPort sums the send and receive queues in /proc/net/tcp by local port.
func queuedBytesByPort(table string) map[uint16]int64 {
	const localField, queuesField = 1, 4
	queued := map[uint16]int64{}
	for line := range strings.Lines(table) {
		if fields := strings.Fields(line); len(fields) > queuesField {
			_, port := parseHexPair(fields[localField])
			unsent, unread := parseHexPair(fields[queuesField])
			queued[uint16(port)] += unsent + unread
		}
	}
	return queued
}

// parseHexPair parses "A:B". It returns zeros for the table's heading.
func parseHexPair(pair string) (a, b int64) {
	first, second, _ := strings.Cut(pair, ":")
	a, _ = strconv.ParseInt(first, 16, 64)
	b, _ = strconv.ParseInt(second, 16, 64)
	return a, b
}
