package peer

import (
	"context"
	"sync"
	"sync/atomic"

	"warren/broker/dispatch"
	"warren/internal/budget"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/internal/tuning"
	"warren/mq"
)

// Link credit bounds the deliveries in flight to one consumer. Flow bounds their sum for one node, like the
// connection window in HTTP/2. After each quarter of a window, the sending node sends a CallWindow behind the
// deliveries. The receiving node responds when its memory account for deliveries has space, and the response
// frees that quarter. The lane and the receiver therefore hold at most one window per sender in addition to
// the account.
//
// Any response frees the bytes, and so does the loss of the connection.
const (
	// The window is the receiver's account limit divided by windowsPerAccount, within the two bounds below.
	windowsPerAccount = 8
	windowBytesMin    = 1 << 20
	windowBytesMax    = 16 << 20
	callsPerWindow    = 4
	// deliveryOverheadBytes is the memory that a delivery uses at its receiver in addition to its content.
	deliveryOverheadBytes = 128
	// NarrowLinkBytes is each consumer's link credit while this node's clients have a lot of unread output.
	NarrowLinkBytes = 256 << 10
)

// FlowOptions describe the memory of this node's clients.
type FlowOptions struct {
	Account *budget.Account // memory of the deliveries that wait to be written to sockets
	// SpooledBytes returns the size of the output that is spooled to disk rather than kept in memory. It may
	// be nil.
	SpooledBytes func() int64
	WindowBytes  int // lowers the window; see tuning.Limits
}

// Flow implements the sending and receiving sides of a node's flow control for deliveries. It is safe for
// concurrent use.
type Flow struct {
	FlowOptions // must not change after the first delivery

	calls        *calls
	closedCount  atomic.Int32
	destinations sync.Map // mq.NodeID to *Destination
}

// AnyClosed reports whether any window is full or has waiters. If not, a leader can skip checking them.
func (f *Flow) AnyClosed() bool { return f.closedCount.Load() > 0 }

// WindowWaits returns how often a queue has waited for a window.
func (f *Flow) WindowWaits() (waits uint64) {
	for _, value := range f.destinations.Range {
		d := value.(*Destination)
		waits += d.Frames.waits.Load() + d.Loans.waits.Load()
	}
	return waits
}

// To returns the sending side for a node.
func (f *Flow) To(node mq.NodeID) *Destination {
	if d, ok := f.destinations.Load(node); ok {
		return d.(*Destination)
	}
	d := &Destination{node: node, calls: f.calls}
	d.Frames.closedCount, d.Loans.closedCount = &f.closedCount, &f.closedCount
	d.resize(f.windowBytes(), dispatch.LinkBytes) // assume this node's limits until the peer responds
	stored, _ := f.destinations.LoadOrStore(node, d)
	return stored.(*Destination)
}

// CallWindow responds when a node has memory for more deliveries.
var CallWindow = remote.New(KindWindow, fields.Nothing, (*FlowLimits).layout)

// FlowLimits is the response to CallWindow.
type FlowLimits struct{ WindowBytes, LinkBytes int }

func (l *FlowLimits) layout(c *fields.Codec) { c.Uint(&l.WindowBytes, &l.LinkBytes) }

func (f *Flow) serveWindow(req Request, _ struct{}) {
	f.WhenSpace(func() { req.OK(CallWindow, FlowLimits{WindowBytes: f.windowBytes(), LinkBytes: f.LinkBytes()}) })
}

// WhenSpace calls grant once the account has space, so that a peer may send more. It does not block.
func (f *Flow) WhenSpace(grant func()) {
	if !f.Account.Full() {
		grant()
		return
	}
	go func() { // the peers' windows bound the number of these goroutines; each ends at the latest when the connections close
		_ = f.Account.WaitForSpace(context.Background())
		grant()
	}()
}

func (f *Flow) windowBytes() int {
	bytes := int(min(max(f.Account.Limit()/windowsPerAccount, windowBytesMin), windowBytesMax))
	return tuning.Lower(f.WindowBytes, bytes)
}

// LinkBytes returns how many bytes may be unread for each consumer on this node. It shrinks when the unread
// output nears the account's limit, so that each further stalled consumer costs little disk.
func (f *Flow) LinkBytes() int {
	unread := f.Account.Used()
	if f.SpooledBytes != nil {
		unread += f.SpooledBytes()
	}
	if unread > f.Account.Limit()/4*3 {
		return NarrowLinkBytes
	}
	return dispatch.LinkBytes
}

// Destination holds the flow control state for deliveries to one node.
type Destination struct {
	// Frames limits the messages that are sent in frames. Loans limits the large messages whose bodies have
	// not been fetched yet. The windows are separate, so that a large message does not delay small ones.
	Frames, Loans Window

	node           mq.NodeID
	calls          *calls
	linkBytes      atomic.Int64
	callBytes      atomic.Int64 // bytes sent between two CallWindow requests
	bytesSinceCall atomic.Int64 // bytes added to Frames since the last CallWindow
}

// LinkBytes returns the node's latest Flow.LinkBytes.
func (d *Destination) LinkBytes() int { return int(d.linkBytes.Load()) }

// Sent counts deliveries that were passed to the lane.
func (d *Destination) Sent(messages, bytes int) {
	bytes += messages * deliveryOverheadBytes
	d.Frames.add(bytes)
	d.bytesSinceCall.Add(int64(bytes))
	d.sendWindowCallIfDue()
}

func (d *Destination) sendWindowCallIfDue() {
	bytes := d.bytesSinceCall.Load()
	// If the swap fails, the goroutine that changed the count also calls this method.
	if bytes < d.callBytes.Load() || !d.bytesSinceCall.CompareAndSwap(bytes, 0) {
		return
	}
	d.calls.callAsync(d.node, CallWindow.Number(), func(response []byte, _ error) {
		if l, err := CallWindow.ParseResponse(response); err == nil { // a failed call has no response
			d.resize(min(max(l.WindowBytes, 1), windowBytesMax), min(max(l.LinkBytes, 1), dispatch.LinkBytes))
		}
		d.Frames.add(-int(bytes))
		d.sendWindowCallIfDue() // the window may have shrunk, so that another call is already due
	})
}

func (d *Destination) resize(windowBytes, linkBytes int) {
	d.linkBytes.Store(int64(linkBytes))
	d.callBytes.Store(int64(max(windowBytes/callsPerWindow, 1)))
	d.Frames.setLimit(windowBytes)
	d.Loans.setLimit(windowBytes)
}
