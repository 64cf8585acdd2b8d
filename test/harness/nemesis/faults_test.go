package nemesis

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"
)

// TestShiftWallClock briefly shifts the wall clock of the test process.
func TestShiftWallClock(t *testing.T) {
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
	responds := func() bool {
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		return roundTrip(conn) == nil
	}
	if !responds() {
		t.Error("no echo over a healthy link")
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Dropped})
	if responds() {
		t.Error("echo succeeded over a cut link")
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Refused})
	if _, err := net.DialTimeout("tcp", n.address(1)+":"+echoPort, time.Second); err == nil || os.IsTimeout(err) {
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
	n.heal()
	deadline := n.retransmitDeadline(1)
	if wait := time.Until(deadline); wait < 100*time.Millisecond {
		t.Fatalf("retransmission in %s, want at least 100ms", wait)
	}
	_ = conn.SetDeadline(deadline.Add(10 * time.Second))
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if early := time.Until(deadline); early > 20*time.Millisecond {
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
	minRoundTrip := func(conn net.Conn) (shortest time.Duration) {
		shortest = time.Minute
		for range 10 {
			start := time.Now()
			if err := roundTrip(conn); err != nil {
				t.Fatal(err)
			}
			shortest = min(shortest, time.Since(start))
		}
		return shortest
	}
	if got := minRoundTrip(nodeConn); got < 4*hopDelay || got > 8*hopDelay {
		t.Errorf("an echo between nodes takes %v, want %v", got, 4*hopDelay)
	}
	if got := minRoundTrip(clientConn); got > 2*hopDelay {
		t.Errorf("an echo to a client takes %v, want no added delay", got)
	}
}
