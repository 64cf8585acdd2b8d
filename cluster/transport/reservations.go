package transport

import (
	"errors"
	"fmt"
	"sync"
)

var errNoSpace = errors.New("not enough disk space on this node for the snapshot")

// Reservations admits the snapshots that a node receives, which would otherwise each count on the same free space. It is
// safe for concurrent use.
type Reservations struct {
	// Usable returns what snapshots may take of the free space.
	Usable func() int64

	mu    sync.Mutex
	bytes int64
}

// Bytes returns what the admitted snapshots have yet to write.
func (r *Reservations) Bytes() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes
}

// reservation is the part of one snapshot.
type reservation struct {
	all   *Reservations
	bytes int64
}

func (r *reservation) take(bytes int64) error {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()

	room := max(0, r.all.Usable()-r.all.bytes)
	if bytes < 0 || bytes > room { // a peer's sizes can overflow
		return fmt.Errorf("%w: it needs %d more bytes, and there is room for %d", errNoSpace, bytes, room)
	}

	r.bytes, r.all.bytes = r.bytes+bytes, r.all.bytes+bytes
	return nil
}

// release ends the reservation of at most so many bytes.
func (r *reservation) release(bytes int64) {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()

	bytes = min(bytes, r.bytes)
	r.bytes, r.all.bytes = r.bytes-bytes, r.all.bytes-bytes
}
