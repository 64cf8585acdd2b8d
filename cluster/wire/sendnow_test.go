package wire

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"warren/internal/buffer"
)

// loopbackPair returns both ends of a loopback TCP connection.
func loopbackPair(t *testing.T) (from, to net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if from, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if to, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { from.Close(); to.Close() })
	return from, to
}

// numberedFrame returns a frame with its producer and sequence number in the header.
func numberedFrame(producer, n, size int) Frame {
	f := Frame{HeadBytes: 12, Body: bytes.Repeat([]byte{byte(n)}, size)}
	binary.BigEndian.PutUint32(f.Head[:], uint32(producer))
	binary.BigEndian.PutUint32(f.Head[4:], uint32(n))
	binary.BigEndian.PutUint32(f.Head[8:], uint32(size))
	return f
}

func TestPushAndPushNowPreserveOrder(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // PushNow writes inline only with GOMAXPROCS 1
	for _, useChecksums := range []bool{false, true} {
		t.Run(fmt.Sprintf("checksums %v", useChecksums), func(t *testing.T) {
			const producers, frames = 4, 2000
			from, to := loopbackPair(t)
			if useChecksums {
				from, to = NewChecksumConn(from, nil), NewChecksumConn(to, func(err error) { t.Error(err) })
			}
			q, pool := NewSendQueue(1<<30), new(buffer.Pool)
			var work sync.WaitGroup
			defer work.Wait()
			defer q.Close()
			work.Go(func() { q.Run(from, time.Second, nil) })
			for producer := range producers {
				work.Go(func() {
					for n := range frames {
						push := q.PushNow
						if (n+producer)%3 == 0 {
							push = q.Push
						}
						f := numberedFrame(producer, n, n*37%(3*copyBytesMax)) // in total more than the socket buffer
						f.Body, f.Pool = append(pool.Get(len(f.Body)), f.Body...), pool
						push(f)
					}
				})
			}
			r := bufio.NewReader(to)
			var next [producers]uint32
			for range producers * frames {
				var head [12]byte
				if _, err := io.ReadFull(r, head[:]); err != nil {
					t.Fatal(err)
				}
				producer, n := binary.BigEndian.Uint32(head[:]), binary.BigEndian.Uint32(head[4:])
				body, err := io.ReadAll(io.LimitReader(r, int64(binary.BigEndian.Uint32(head[8:]))))
				if err != nil || producer >= producers || n != next[producer] {
					t.Fatalf("frame %d of producer %d: %v", n, producer, err)
				}
				next[producer]++
				if bytes.Count(body, []byte{byte(n)}) != len(body) {
					t.Fatalf("frame %d of producer %d has a corrupt body", n, producer)
				}
			}
		})
	}
}

func TestPushNowWritesInlineWhenIdle(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	from, to := loopbackPair(t)
	q := NewSendQueue(1 << 20)
	q.writer = newBatchWriter(from) // as Run would, but without a writer goroutine
	if ok, _ := q.PushNow(numberedFrame(0, 1, 100)); !ok {
		t.Fatal("PushNow rejected the frame")
	}
	to.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadFull(to, make([]byte, 112)); err != nil {
		t.Error(err)
	}
}
