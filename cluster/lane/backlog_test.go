package lane

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"warren/cluster/clustertest"
	"warren/internal/simtime"
)

// slowHandler blocks in Frame until resume is closed.
type slowHandler struct {
	resume        chan struct{}
	frames, downs atomic.Int32
}

func (h *slowHandler) PeerUp(string)   {}
func (h *slowHandler) PeerDown(string) { h.downs.Add(1) }
func (h *slowHandler) Frame(string, []byte) {
	<-h.resume
	h.frames.Add(1)
}

func TestBacklogDoesNotCloseLane(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const frames = 200
		h, ls := &slowHandler{resume: make(chan struct{})}, New("a", clustertest.Log(t), nil)
		ls.Handler = h
		ls.Add(t.Context(), "a")
		defer ls.Close()
		frame := make([]byte, 1<<20)
		for range frames {
			ls.Send("a", frame)
		}
		close(h.resume)
		synctest.Wait()
		if h.frames.Load() != frames || h.downs.Load() != 0 {
			t.Errorf("%d frames arrived and the lane was closed %d times, want %d and 0", h.frames.Load(), h.downs.Load(), frames)
		}
	})
}
