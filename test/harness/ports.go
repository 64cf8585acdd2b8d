package harness

import (
	"net"
	"os"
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
	mu   sync.Mutex
	next int
}

// ports is shared by all clusters of this process, so that they get distinct ports. The starting port differs
// between processes.
var ports = &portAllocator{next: portFirst + os.Getpid()*61%(portEnd-portFirst)}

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
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		if isFree(addr) {
			return addr
		}
	}
	t.Fatal("no free port")
	return ""
}

// FreeAddress returns a free loopback address that is not given to any other test of this process. Unlike a
// released ephemeral port, it cannot be taken by an outgoing connection or by a listener on port 0.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return ports.allocateAddress(t)
}

// BasePort returns a value for `warren up --base-port`. There are n consecutive free ports at the result, and
// at the result plus 10000 and plus 20000.
func BasePort(t testing.TB, n int) int {
	t.Helper()
	for base := 2000 + os.Getpid()*61%9000; base < 12000; base += n {
		allFree := true
		for i := range 3 * n {
			allFree = allFree && isFree(net.JoinHostPort("127.0.0.1", strconv.Itoa(base+i%n+i/n*10000)))
		}
		if allFree {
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
