package lane

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
)

// runLoopback runs l until the test ends, and waits until it is idle.
func runLoopback(t *testing.T, l *loopback) {
	go l.run(t.Context())
	synctest.Wait()
}

func TestRunDirectHandlesFramesAndTheirResponses(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var handled []byte
		var l *loopback
		l = newLoopback(func(frame []byte) {
			handled = append(handled, frame...)
			if frame[0] == 'a' {
				l.send([]byte("c"))
			}
		})
		runLoopback(t, l)
		l.runDirect(func() {
			l.send([]byte("a"))
			l.send([]byte("b"))
		})
		if string(handled) != "abc" || l.pendingBytes() != 0 {
			t.Errorf("handled %q with %d bytes pending, want abc with 0", handled, l.pendingBytes())
		}
	})
}

func TestDirectFrameStaysBehindQueuedFrames(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		handled := make(chan string)
		l := newLoopback(func(frame []byte) { handled <- string(frame) })
		runLoopback(t, l)
		l.send([]byte("slow"))
		synctest.Wait()
		l.send([]byte("ack"))
		l.runDirect(func() { l.send([]byte("publish")) }) // returns although the handler is blocked
		for _, want := range []string{"slow", "ack", "publish"} {
			if got := <-handled; got != want {
				t.Errorf("handled %q, want %q", got, want)
			}
		}
	})
}

func TestRunDirectDoesNotWaitForContendedFrame(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		handled := make(chan string)
		l := newLoopback(func(frame []byte) { handled <- string(frame) })
		l.isContended = func(frame []byte) bool { return string(frame) == "ack" }
		runLoopback(t, l)
		l.runDirect(func() {
			l.send([]byte("ack"))
			l.send([]byte("publish"))
		})
		for _, want := range []string{"ack", "publish"} {
			if got := <-handled; got != want {
				t.Errorf("handled %q, want %q", got, want)
			}
		}
	})
}

func TestRunDirectLeavesLongWorkToLoopback(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		handled, returned := 0, make(chan struct{})
		var l *loopback
		l = newLoopback(func(frame []byte) {
			handled++
			if handled > directFramesMax {
				<-returned
			}
			if handled < 100 {
				l.send(frame)
			}
		})
		runLoopback(t, l)
		l.runDirect(func() { l.send([]byte("a")) })
		close(returned)
		synctest.Wait()
		if handled != 100 {
			t.Errorf("handled %d frames, want 100", handled)
		}
	})
}

func TestLoopbackKeepsOrderOfConcurrentSenders(t *testing.T) {
	const senders, frames = 8, 5000
	var next [senders]int // the race detector reports concurrent calls of the handler
	var pending, work sync.WaitGroup
	pending.Add(senders * frames)
	l := newLoopback(func(frame []byte) {
		if want := byte(next[frame[0]]); frame[1] != want {
			t.Errorf("frame %d of sender %d, want %d", frame[1], frame[0], want)
		}
		next[frame[0]]++
		pending.Done()
	})
	t.Cleanup(work.Wait)
	work.Go(func() { l.run(t.Context()) })
	for sender := range byte(senders) {
		work.Go(func() {
			for i := 0; i < frames; i += 2 {
				l.runDirect(func() { l.send([]byte{sender, byte(i)}) })
				l.send([]byte{sender, byte(i + 1)})
				runtime.Gosched()
			}
		})
	}
	pending.Wait()
}

func TestLoopbackEndsAfterDirectHandler(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		var events []string
		l := newLoopback(func(frame []byte) {
			stop()
			time.Sleep(time.Second)
			events = append(events, string(frame))
		})
		go func() {
			l.run(ctx)
			events = append(events, "end")
		}()
		synctest.Wait()
		l.runDirect(func() {
			l.send([]byte("first"))
			l.send([]byte("dropped"))
		})
		synctest.Wait()
		if want := []string{"first", "end"}; !slices.Equal(events, want) {
			t.Errorf("events = %q, want %q", events, want)
		}
	})
}

func TestPanicOfDirectHandlerReachesLoopback(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		l := newLoopback(func([]byte) { panic("corrupt replica") })
		failure := make(chan string)
		go func() {
			defer func() { failure <- fmt.Sprint(recover()) }()
			l.run(t.Context())
		}()
		synctest.Wait()
		l.runDirect(func() { l.send([]byte("a")) })
		if got := <-failure; !strings.HasPrefix(got, "corrupt replica") {
			t.Errorf("the loopback's goroutine ended with %q", got)
		}
	})
}
