package mqtt

import (
	"math"

	"warren/mq"
)

const (
	// derivedIDs is the number of packet ids that serve the queue of a persistent session. It is part of the
	// stored state of sessions, and must not change.
	derivedIDs = 49152
	// windowMax is small enough that the remaining ids never run out.
	windowMax = 8192
	// idleFlightsMax is the largest table of flights that an idle connection retains.
	idleFlightsMax = 8
)

// derivedID returns the packet id of a message in the queue of a persistent session. Every node derives the same
// one, so a delivery needs no write.
//
// Messages that are derivedIDs apart have the same id. The later one waits until the earlier one has left the
// window. It cannot be first on a later connection, because the queue delivers in order.
func derivedID(seq mq.Seq) uint16 { return uint16((seq-1)%derivedIDs) + 1 }

// flightState is the progress of a delivery with QoS 1 or 2.
type flightState uint8

const (
	published flightState = iota // it awaits PUBACK or PUBREC
	releasing                    // PUBREC has arrived, and noteReleased awaits its commit
	released                     // it awaits PUBCOMP
	// completing means that the client is done, and the settlement awaits its commit. The flight only reserves its
	// id: if the settlement were lost, the repeated PUBREL would release the next message with that id.
	completing
)

// flight is a delivery that has a packet id.
type flight struct {
	held    mq.Held // zero unless the message is from a queue
	qos     uint8
	state   flightState
	derived bool // the id is a derivedID
	pinned  bool // the queue has a note of the QoS
	isCopy  bool // of a retained message, and compared with the store by this connection
}

// window holds the flights of a connection, and assigns their packet ids.
type window struct {
	flights         map[uint16]flight
	size, used      int // used excludes the flights that are completing
	firstID, nextID uint16
	hasGrown        bool // flights has exceeded idleFlightsMax
}

func newWindow(size int, reservesDerivedIDs bool) window {
	w := window{size: min(size, windowMax), firstID: 1}
	if reservesDerivedIDs {
		w.firstID += derivedIDs
	}
	w.nextID = w.firstID
	return w
}

func (w *window) hasRoom() bool { return w.used < w.size }

func (w *window) isInUse(id uint16) bool {
	_, ok := w.flights[id]
	return ok
}

// takeID returns an unused id that is not derived. The window must have room.
func (w *window) takeID() uint16 {
	for {
		id := w.nextID
		if w.nextID++; id == math.MaxUint16 {
			w.nextID = w.firstID
		}
		if !w.isInUse(id) {
			return id
		}
	}
}

// put adds a flight, or updates it.
func (w *window) put(id uint16, f flight) {
	if w.flights == nil {
		w.flights = map[uint16]flight{}
	}
	w.uncount(id)
	if f.state != completing {
		w.used++
	}
	w.flights[id] = f
	w.hasGrown = w.hasGrown || len(w.flights) > idleFlightsMax
}

func (w *window) remove(id uint16) {
	w.uncount(id)
	delete(w.flights, id)
}

func (w *window) uncount(id uint16) {
	if f, ok := w.flights[id]; ok && f.state != completing {
		w.used--
	}
}

// shrink frees the table of an empty window after a burst.
func (w *window) shrink() {
	if w.hasGrown && len(w.flights) == 0 {
		w.flights, w.hasGrown = nil, false
	}
}

// needsNotes reports whether a later connection could mishandle a flight that has no note. It would drop a copy that
// is superseded by then. And it can note only the redeliveries that link credit lets it receive before its
// subscriptions change, so it could repeat a delivery with QoS 2 at another QoS.
func (w *window) needsNotes() bool {
	for _, f := range w.flights {
		if f.isCopy || f.derived && f.qos == 2 && f.state == published && !f.pinned {
			return true
		}
	}
	return false
}

// takeUnacked empties the window, and returns the deliveries that their queues must repeat.
func (w *window) takeUnacked() (unacked []mq.Held) {
	for _, f := range w.flights {
		if f.held != (mq.Held{}) && f.state != completing {
			unacked = append(unacked, f.held)
		}
	}
	w.flights, w.used = nil, 0
	return unacked
}
