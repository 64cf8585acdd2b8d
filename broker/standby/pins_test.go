package standby

import (
	"log/slog"
	"math"
	"sync"
	"testing"

	"warren/broker/peer"
	"warren/internal/tuning"
	"warren/storage/segment"
	"warren/storage/vfs"
)

type storeOwner struct{ sync.Mutex }

func (*storeOwner) Arrived(uint64) {}
func (*storeOwner) Damaged(error)  {}

// viewOfRemovedMessage returns a view that alone keeps a file.
func viewOfRemovedMessage(t *testing.T) *segment.View {
	index := segment.IndexOptions{Weigh: func([]byte) uint32 { return 1 }}
	pager := segment.NewPager(vfs.NewMem(), 1<<20, math.MaxInt64, index, slog.New(slog.DiscardHandler))
	t.Cleanup(pager.Close)
	folder, err := pager.Folder("/segments")
	if err != nil {
		t.Fatal(err)
	}
	var owner storeOwner
	store := folder.NewStore(&owner)
	owner.Lock()
	store.Put(1, 1, 0, 0, 0, make([]byte, 1000))
	view := store.View()
	store.DropQueue(1)
	owner.Unlock()
	if err := view.Unload(); err != nil {
		t.Fatal(err)
	}
	return view
}

func TestCaptureThatPinsTooMuchIsDetached(t *testing.T) {
	s := NewServer(nil, nil, tuning.Limits{StandbySlackBytes: 1})
	c := &Capture{Bodies: viewOfRemovedMessage(t)}
	defer c.releaseFiles()
	held := &heldCapture{Capture: c, reader: &reader{}, CaptureLock: peer.NewCaptureLock()}
	s.captures = peer.NewCaptures(idleTimeout, func(*heldCapture) {})
	defer s.captures.Close()
	s.captures.Add(held)

	s.checkPins(held)
	if !c.detached {
		t.Error("the capture still pins its files")
	}
}
