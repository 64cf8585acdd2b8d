package frontend

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
)

// nonblockingPipe records up to space bytes from WriteNow, instead of passing them to the client.
type nonblockingPipe struct {
	net.Conn
	space int
	taken string
}

func (p *nonblockingPipe) WriteNow(bufs net.Buffers) (rest net.Buffers) {
	b := bytes.Join(bufs, nil)
	n := min(len(b), p.space-len(p.taken))
	p.taken += string(b[:n])
	if n == len(b) {
		return nil
	}
	return net.Buffers{b[n:]}
}

func TestWriteDirectLeavesRestToWriter(t *testing.T) {
	large := strings.Repeat("x", directBytesMax+1)
	for _, c := range []struct {
		name, earlier, text string
		space, wantDirect   int
	}{
		{name: "the socket takes all", text: "hello", space: 100, wantDirect: 5},
		{name: "the socket takes a part", text: "hello", space: 2, wantDirect: 2},
		{name: "the socket is full", text: "hello"},
		{name: "earlier output is not written", earlier: "first", text: "hello", space: 100},
		{name: "the output is large", text: large, space: len(large)},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTextQueue(t, Keepalive{}, func(t *testing.T, q *textQueue, _ chan<- struct{}) {
				q.server.space = c.space
				q.add(c.earlier)
				synctest.Wait()
				q.WriteDirect(func() { q.add(c.text) })
				synctest.Wait()
				if want := c.text[:c.wantDirect]; q.server.taken != want {
					t.Fatalf("wrote %.20q directly, want %q", q.server.taken, want)
				}
				if hasCredit := q.session.bytes > 0; hasCredit != (c.wantDirect == len(c.text)) {
					t.Errorf("credit for %d bytes after writing %d", q.session.bytes, c.wantDirect)
				}
				q.add("!")
				q.expect(t, c.earlier+c.text[c.wantDirect:]+"!")
				if q.session.messages != 3 || q.memory.Bytes() != 0 {
					t.Errorf("credit = %d messages, memory = %d; want 3 and 0", q.session.messages, q.memory.Bytes())
				}
			})
		})
	}
}

func TestHeartbeatDoesNotSplitDirectOutput(t *testing.T) {
	withTextQueue(t, Keepalive{Frame: []byte("."), Always: true}, func(t *testing.T, q *textQueue, tick chan<- struct{}) {
		synctest.Wait()
		q.server.space = 2
		q.WriteQueue.encode = func(batch []string) error {
			tick <- struct{}{}
			return q.encode(batch)
		}
		q.WriteDirect(func() { q.add("hello") })
		q.expect(t, "llo")
	})
}

func TestFailureOfDirectEncoderEndsRun(t *testing.T) {
	withTextQueue(t, Keepalive{}, func(t *testing.T, q *textQueue, _ chan<- struct{}) {
		synctest.Wait()
		q.WriteQueue.encode = func([]string) error { return io.ErrShortBuffer }
		q.WriteDirect(func() { q.add("hello") })
		if err := <-q.result; !errors.Is(err, io.ErrShortBuffer) || q.memory.Bytes() != 0 {
			t.Errorf("Run = %v, memory = %d; want the encoder's error and 0", err, q.memory.Bytes())
		}
	})
}
