package nemesis

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/test/harness"
)

// TestShiftWallClock briefly shifts the wall clock of the test process.
func TestShiftWallClock(t *testing.T) {
	longtest.Require(t, "belongs to the fault tests, and needs a kernel that lets it patch the vDSO")
	const ahead = 5 * time.Hour
	before := time.Now()
	err := shiftClock(os.Getpid(), ahead)
	after := time.Now()
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("clocks are set on Linux and amd64 only")
	}
	if err == nil {
		err = shiftClock(os.Getpid(), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := after.Round(0).Sub(before.Round(0)); got < ahead || got > ahead+time.Minute {
		t.Errorf("wall clock advanced by %v, want %v", got, ahead)
	}
	if got := after.Sub(before); got > time.Minute {
		t.Errorf("monotonic clock advanced by %v", got)
	}
	if got := time.Now().Round(0).Sub(before.Round(0)); got > time.Minute {
		t.Errorf("the clock is still %v ahead", got)
	}
}

func TestLinksCutAndHeal(t *testing.T) {
	n := newNetwork(t, 2)
	conn := n.dialEcho(Clients, 1)
	respondsWithin := func(limit time.Duration) bool {
		_ = conn.SetDeadline(time.Now().Add(limit))
		return roundTrip(conn) == nil
	}
	if !respondsWithin(time.Minute) {
		t.Error("no echo over a healthy link")
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Dropped})
	if respondsWithin(time.Second) {
		t.Error("echo succeeded over a cut link")
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Refused})
	if _, err := net.DialTimeout("tcp", n.address(1)+":"+echoPort, time.Minute); err == nil || os.IsTimeout(err) {
		t.Errorf("dial over a rejecting link = %v, want refusal", err)
	}
	n.heal()
	if newConn := n.dialEcho(Clients, 1); roundTrip(newConn) != nil {
		t.Error("no echo over a link that was healed")
	}
}

// After a link is restored, data in flight arrives when the kernel retransmits it, and not before.
func TestRetransmitDeadlineAfterCut(t *testing.T) {
	n := newNetwork(t, 1)
	conn := n.dialEcho(Clients, 1)
	if err := roundTrip(conn); err != nil {
		t.Fatal(err)
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Dropped})
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if err := roundTrip(conn); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("echo over a cut link = %v, want timeout", err)
	}
	const waitMin, timerResolution = 500 * time.Millisecond, 20 * time.Millisecond
	var earliest time.Time
	harness.Await(t, "the next retransmission is "+waitMin.String()+" away", func() bool {
		start := time.Now()
		deadline := n.retransmitDeadline(1)
		earliest = deadline.Add(-time.Since(start) - timerResolution) // the timers were read at some time since start
		return time.Until(earliest) >= waitMin
	}, nil)
	n.heal()
	_ = conn.SetDeadline(n.retransmitDeadline(1).Add(10 * time.Second))
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if early := time.Until(earliest); early > 0 {
		t.Errorf("the echo arrived %s before the retransmission", early)
	}
}

func TestSlowLinksDelayOnlyNodeTraffic(t *testing.T) {
	const hopDelay = 10 * time.Millisecond // between a node and the bridge, in each direction
	n := newNetwork(t, 2)
	nodeConn, clientConn := n.dialEcho(2, 1), n.dialEcho(Clients, 2)
	for i := 1; i <= 2; i++ {
		w, err := n.addWire(i, delay{base: hopDelay})
		if err != nil {
			t.Skipf("cannot delay links on this machine: %v", err)
		}
		defer n.removeWire(i, w)
	}
	// A busy machine delays many echoes in a row, so the measurement continues while all of them exceed limit.
	minRoundTrip := func(conn net.Conn, limit time.Duration) (shortest time.Duration) {
		shortest = time.Minute
		for i, end := 0, time.Now().Add(time.Minute); i < 10 || shortest > limit && time.Now().Before(end); i++ {
			start := time.Now()
			if err := roundTrip(conn); err != nil {
				t.Fatal(err)
			}
			shortest = min(shortest, time.Since(start))
		}
		return shortest
	}
	if got := minRoundTrip(nodeConn, 8*hopDelay); got < 4*hopDelay || got > 8*hopDelay {
		t.Errorf("an echo between nodes takes %v, want %v", got, 4*hopDelay)
	}
	if got := minRoundTrip(clientConn, 2*hopDelay); got > 2*hopDelay {
		t.Errorf("an echo to a client takes %v, want no added delay", got)
	}
}
