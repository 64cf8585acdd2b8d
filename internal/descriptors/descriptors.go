// Package descriptors divides the process's limit of file descriptors among their users.
//
// Client connections may use all descriptors except a reserve. Open stream files, removed files, HTTP connections, links and
// provisional connections of clients each get a bounded part of that reserve. The rest of it is for components that cannot wait or be refused:
// the Raft log, segments, snapshots and connections between nodes.
//
// A new descriptor gets the lowest free number, so its number shows how many are in use.
package descriptors

import (
	"errors"
	"math"
	"net"
	"syscall"
)

// ErrReserved is the error for a connection that is refused to protect the reserve.
var ErrReserved = errors.New("the node's remaining file descriptors are reserved for storage and cluster connections: raise the limit (LimitNOFILE, ulimit -n)")

// streamFilesMax caps the number of open stream files when the descriptor limit is high.
const streamFilesMax = 4096

// removedFilesMax caps the removed files likewise.
const removedFilesMax = 1024

// provisionalMax caps the provisional connections likewise.
const provisionalMax = 64

// Limit is the number of descriptors that a process may have open.
type Limit uint64

// Current returns the limit of this process.
func Current() Limit {
	limit, limited := processLimit()
	if !limited {
		return math.MaxInt32
	}
	return Limit(min(limit, math.MaxInt32))
}

// reserve is the number of descriptors that clients may not use.
func (l Limit) reserve() uint64 { return uint64(max(l/16, min(l/4, 256), 32)) }

// StreamFiles returns how many stream files the node may keep open.
func (l Limit) StreamFiles() int { return int(min(l.reserve()/8, streamFilesMax)) }

// RemovedFiles returns how many removed files the node may keep open while it frees their space.
func (l Limit) RemovedFiles() int { return int(min(l.reserve()/16, removedFilesMax)) }

// HTTPConnections returns how many connections each HTTP port may have once the reserve is in use.
func (l Limit) HTTPConnections() int { return int(l.reserve() / 16) }

// ProvisionalConnections returns how many connections clients may have in the reserve, so that a consumer can connect.
func (l Limit) ProvisionalConnections() int { return int(min(l.reserve()/16, provisionalMax)) }

// refusesProvisional reports whether fd is in the last third of the reserve.
func (l Limit) refusesProvisional(fd uintptr) bool { return uint64(fd)+l.reserve()/3 >= uint64(l) }

// refusesClient reports whether a client connection with descriptor fd must be refused, because fd is in the
// reserve.
func (l Limit) refusesClient(fd uintptr) bool { return uint64(fd)+l.reserve() >= uint64(l) }

// RefusesLink reports whether a link's connection with descriptor fd must be refused, because fd is beyond
// the first quarter of the reserve.
func (l Limit) RefusesLink(fd uintptr) bool { return uint64(fd)+l.reserve()/4*3 >= uint64(l) }

// InReserve reports whether the socket underlying c has a descriptor in the reserve.
func InReserve(c net.Conn) bool { return checkDescriptor(c, Current().refusesClient) }

// RefusesProvisional reports whether too little of the reserve is left for c to be a provisional connection.
func RefusesProvisional(c net.Conn) bool { return checkDescriptor(c, Current().refusesProvisional) }

func checkDescriptor(c net.Conn, isReserved func(fd uintptr) bool) (reserved bool) {
	type wrapper interface{ NetConn() net.Conn }
	for outer, ok := c.(wrapper); ok; outer, ok = c.(wrapper) {
		c = outer.NetConn()
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { reserved = isReserved(fd) }) // fails only for a closed socket
	}
	return reserved
}
