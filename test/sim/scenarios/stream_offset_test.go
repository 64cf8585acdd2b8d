package scenarios

import (
	"fmt"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/test/harness/fault"
)

// An offset that a consumer stores before it leaves must be visible to its successor on another node, even if
// a brief isolation of the first node delays the store.
func TestOffsetVisibleAfterConsumerLeaves(t *testing.T) {
	for _, leaveRequest := range []wire.Request{&wire.Unsubscribe{}, &wire.Close{Code: wire.OK}} {
		simulateStreams(t, 3, func(f *streamFixture) {
			_, second, third := f.createSuperStream()
			c, successor := f.connect(second), f.connect(third)
			must(c.Call(&wire.Subscribe{Stream: "s-1", Offset: wire.OffsetSpec{Type: wire.OffsetNext}}))
			go f.Inject(fault.Fault{Kind: fault.Isolate, Node: second - 1, Lasts: 200 * time.Millisecond})
			<-time.After(time.Millisecond)
			must(0, c.Send(&wire.StoreOffset{Stream: "s-1", Reference: "r", Offset: 7}))
			must(c.Call(leaveRequest))
			stored, err := successor.Call(&wire.QueryOffset{Stream: "s-1", Reference: "r"})
			if err != nil {
				t.Errorf("after %s: %v", leaveRequest.Key(), err)
				return
			}
			f.checkEqual(fmt.Sprint("the offset after ", leaveRequest.Key()), stored.Number, 7)
		})
	}
}
