package wire

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/buffer"
	"warren/internal/simtime"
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

func TestFramesKeepTheirOrder(t *testing.T) {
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
						f := numberedFrame(producer, n, n*37%(3*copyBytesMax)) // in total more than the socket buffer
						f.Body, f.Pool = append(pool.Get(len(f.Body)), f.Body...), pool
						q.Push(f)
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

func TestSendersThatAreReadyShareWrites(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const senders, rounds = 8, 100
		conn, q := new(writeCounter), NewSendQueue(1<<20)
		q.Gathers = true
		defer q.Close()
		go q.Run(conn, 0, nil)
		for n := range rounds {
			for sender := range senders {
				go q.Push(numberedFrame(sender, n, 100))
			}
			synctest.Wait()
		}
		if conn.writes > 2*rounds {
			t.Errorf("%d rounds of %d frames took %d writes", rounds, senders, conn.writes)
		}
	})
}

type writeCounter struct {
	net.Conn
	writes int
}

func (c *writeCounter) Write(b []byte) (int, error) {
	c.writes++
	return len(b), nil
}

func (*writeCounter) SetWriteDeadline(time.Time) error { return nil }
