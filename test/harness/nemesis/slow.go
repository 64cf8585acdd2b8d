package nemesis

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"time"
)

// Not every kernel has netem, so this process delays the frames between nodes itself. Each node's port is
// moved to a bridge of its own. A wire, which is a pair of TAP devices, connects that bridge to the shared
// bridge.

const (
	frameBytes      = 64 << 10
	wireFrames      = 4096 // frames in flight per direction; any more are dropped
	ipv4SrcOffset   = 26   // offset of the source address, including the 14-byte Ethernet header
	ipv4DstOffset   = 30
	ipv4DstEnd      = 34
	etherTypeOffset = 12
)

// delay is a minimum frame delay plus a maximum random jitter.
type delay struct{ base, jitter time.Duration }

// frame is an Ethernet frame in flight.
type frame struct {
	data []byte
	due  time.Time
}

// wire forwards frames between two TAP devices.
type wire struct {
	n          *network
	taps       [2]*os.File
	forwarders sync.WaitGroup
}

// addWire routes a node's traffic through a new wire.
func (n *network) addWire(node int, d delay) (*wire, error) {
	w := &wire{n: n}
	nodeTap, sharedTap, nodeBridge := n.resourceName("near", node), n.resourceName("far", node), n.resourceName("own", node)
	for i, name := range []string{nodeTap, sharedTap} {
		tap, err := openTap(name)
		if err != nil {
			w.close()
			return nil, fmt.Errorf("open tap %s: %w", name, err)
		}
		w.taps[i] = tap
	}
	n.ip("link add " + nodeBridge + " type bridge")
	n.ip("link set " + nodeBridge + " up")
	n.ip(fmt.Sprintf("link set %s master %s txqueuelen %d up", nodeTap, nodeBridge, wireFrames))
	n.ip(fmt.Sprintf("link set %s master %s txqueuelen %d up", sharedTap, n.bridgeName(), wireFrames))
	n.ip("link set " + n.resourceName("port", node) + " master " + nodeBridge)
	w.forwarders.Go(func() { w.forward(w.taps[0], w.taps[1], d) })
	w.forwarders.Go(func() { w.forward(w.taps[1], w.taps[0], d) })
	return w, nil
}

// removeWire reconnects a node directly to the shared bridge.
func (n *network) removeWire(node int, w *wire) {
	n.ip("link set " + n.resourceName("port", node) + " master " + n.bridgeName())
	w.close()
	n.ip("link del " + n.resourceName("own", node))
}

// close closes the wire's files, which removes its TAP devices.
func (w *wire) close() {
	for _, end := range w.taps {
		if end != nil {
			end.Close()
		}
	}
	w.forwarders.Wait()
}

// forward copies frames in order until the wire is closed. Client traffic is not delayed.
func (w *wire) forward(from, to *os.File, d delay) {
	delayed := make(chan frame, wireFrames)
	var delivering sync.WaitGroup
	delivering.Go(func() {
		timer := time.NewTimer(time.Hour)
		defer timer.Stop()
		for f := range delayed {
			if remaining := time.Until(f.due); remaining > 0 {
				timer.Reset(remaining)
				<-timer.C
			}
			_, _ = to.Write(f.data) // the wire may already be closed
		}
	})
	defer delivering.Wait()
	defer close(delayed)
	lastDue := time.Time{}
	for buffer := make([]byte, frameBytes); ; {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		data := append([]byte(nil), buffer[:size]...)
		if !w.n.isInterNodeFrame(data) {
			_, _ = to.Write(data)
			continue
		}
		due := time.Now().Add(d.base + time.Duration(rand.Int64N(int64(d.jitter)+1)))
		if due.Before(lastDue) {
			due = lastDue
		}
		lastDue = due
		select {
		case delayed <- frame{data, due}:
		default:
		}
	}
}

// isInterNodeFrame reports whether a frame is IPv4 traffic between two nodes.
func (n *network) isInterNodeFrame(data []byte) bool {
	if len(data) < ipv4DstEnd || data[etherTypeOffset] != 8 || data[etherTypeOffset+1] != 0 {
		return false
	}
	clients := netip.MustParseAddr(n.address(Clients)).As4()
	return [4]byte(data[ipv4SrcOffset:ipv4DstOffset]) != clients && [4]byte(data[ipv4DstOffset:ipv4DstEnd]) != clients
}

// delayLinks delays all traffic between nodes until restore is called.
func (b *Testbed) delayLinks(d delay) (restore func()) {
	b.t.Helper()
	b.linksDelayed = true
	b.recordEvent("the delay between each node and the bridge is %v to %v", d.base, d.base+d.jitter)
	wires := make([]*wire, b.nodeCount+1)
	for i := 1; i <= b.nodeCount; i++ {
		w, err := b.net.addWire(i, d)
		if err != nil {
			b.t.Skipf("cannot delay links on this machine: %v", err)
		}
		wires[i] = w
	}
	return func() {
		for i := 1; i <= b.nodeCount; i++ {
			b.net.removeWire(i, wires[i])
		}
		b.linksDelayed = false
		b.recordEvent("link delays removed")
	}
}

// randSiteDelay returns a delay typical between sites, with a round trip of up to 80 ms. Above that, the
// clients' large messages would saturate the links.
func randSiteDelay(rnd *rand.Rand) delay {
	return delay{randDuration(rnd, 1, 10), randDuration(rnd, 0, 10)}
}

func slowLinks(r *Run, rnd *rand.Rand) {
	defer r.delayLinks(randSiteDelay(rnd))()
	r.Pause(randDuration(rnd, 7000, 12000))
}

func isolateWithSlowLinks(r *Run, rnd *rand.Rand) {
	defer r.delayLinks(randSiteDelay(rnd))()
	r.Pause(2 * time.Second)
	isolateNode(randCut(rnd), 5000, 9000)(r, rnd)
	r.heal()
	r.Pause(3 * time.Second)
}
