package harness

import (
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// Ports are allocated below Linux's ephemeral range (32768 and up), so that a restarting node gets its ports
// back.
const (
	portFirst = 20000
	portEnd   = 32000
)

// portAllocator allocates loopback ports that were free when checked.
type portAllocator struct {
	mu       sync.Mutex
	next     int
	reserved map[int]bool // ports of running tests, which may not be listening on them yet
}

// ports is shared by all clusters of this process, so that they get distinct ports. The starting port differs
// between processes.
var ports = &portAllocator{next: portFirst + os.Getpid()*61%(portEnd-portFirst), reserved: map[int]bool{}}

// reserve reserves all of the ports until the test ends, or none if one is reserved or in use. a.mu must be held.
func (a *portAllocator) reserve(t testing.TB, wanted ...int) bool {
	var unlocks []func()
	unlockAll := func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}
	for _, port := range wanted {
		unlock, ok := lockPort(port)
		if ok {
			unlocks = append(unlocks, unlock)
		}
		if !ok || a.reserved[port] || !isFree(loopbackAddress(port)) {
			unlockAll()
			return false
		}
	}
	for _, port := range wanted {
		a.reserved[port] = true
	}
	t.Cleanup(func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		unlockAll()
		for _, port := range wanted {
			delete(a.reserved, port)
		}
	})
	return true
}

// lockPort keeps other test processes from choosing a port while no node listens on it. The lock is an abstract
// socket, which only Linux has. test/compat/pika/cluster.py uses the same names.
func lockPort(port int) (unlock func(), ok bool) {
	if runtime.GOOS != "linux" {
		return func() {}, true
	}
	lock, err := net.Listen("unix", "@warren-test-port-"+strconv.Itoa(port))
	if err != nil {
		return nil, false
	}
	return func() { lock.Close() }, true
}

func loopbackAddress(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// allocateAddress returns a host:port that is free for TCP and UDP.
func (a *portAllocator) allocateAddress(t testing.TB) string {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	for range portEnd - portFirst {
		port := a.next
		if a.next++; a.next == portEnd {
			a.next = portFirst
		}
		if a.reserve(t, port) {
			return loopbackAddress(port)
		}
	}
	t.Fatal("no free port")
	return ""
}

// FreeAddress returns a free loopback address that is not given to any other test. Unlike a
// released ephemeral port, it cannot be taken by an outgoing connection or by a listener on port 0.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return ports.allocateAddress(t)
}

// BasePort returns a value for `warren up --base-port`. There are n consecutive free ports at the result, and
// at the result plus 10000 (HTTP), 10020 (metrics) and 20000 (cluster). No other test gets them until t ends.
func BasePort(t testing.TB, n int) int {
	t.Helper()
	ports.mu.Lock()
	defer ports.mu.Unlock()
	const first, count = 2000, 10000
	for offset := 0; offset < count; offset += n {
		base := first + (os.Getpid()*61+offset)%(count-n)
		var wanted []int
		for i := range n {
			wanted = append(wanted, base+i, base+i+10000, base+i+10020, base+i+20000)
		}
		slices.Sort(wanted)
		if ports.reserve(t, slices.Compact(wanted)...) {
			return base
		}
	}
	t.Fatal("no free ports")
	return 0
}

func isFree(addr string) bool {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	tcp.Close()
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	udp.Close()
	return true
}
