package client

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"warren/amqp/wire"
	"warren/internal/budget"
	"warren/mq"
)

func newMemory(t *testing.T, limit int64) Memory {
	memory, _ := newMemoryWithSpoolCheck(t, limit)
	return memory
}

// newMemoryWithSpoolCheck also returns a function that reports whether the spool holds a body.
func newMemoryWithSpoolCheck(t *testing.T, limit int64) (_ Memory, isSpooling func() bool) {
	path := filepath.Join(t.TempDir(), "spool")
	return Memory{Account: budget.NewAccount(limit), Spool: NewSpool(path)}, func() bool {
		_, err := os.Stat(path)
		return err == nil
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b)
	return b
}

// readBody returns the body of the next publish, or the error that interrupted it.
func (server *fakeServer) readBody() (body []byte, _ error) {
	for size := uint64(math.MaxUint64); uint64(len(body)) < size; {
		switch f, err := server.in.Next(); {
		case err != nil:
			return nil, err
		case f.Type == wire.FrameHeader:
			_, size, _, _ = wire.ParseHeader(f.Payload)
		case f.Type == wire.FrameBody:
			body = append(body, f.Payload...)
		}
	}
	return body, nil
}

func TestBodyRoundTripInMemoryAndSpooled(t *testing.T) {
	for _, usedByOthers := range []int64{0, 8 << 20} {
		memory, isSpooling := newMemoryWithSpoolCheck(t, 8<<20)
		memory.Account.Add(usedByOthers)
		withConnMemory(t, memory, func(t *testing.T, server *fakeServer, _ *Conn, ch *Channel) {
			var bodies [][]byte
			for _, size := range []int{0, 1, smallBodyBytes, smallBodyBytes + 1, blockBytes, 7, transferBytesMax + 1, 3<<20 + 5} {
				bodies = append(bodies, randomBytes(size))
				_ = server.deliver(1, nil, bodies[len(bodies)-1])
			}
			synctest.Wait()
			if used := memory.Account.Used(); used > memory.Account.Limit()+windowMin {
				t.Errorf("%d bytes are in memory, want at most the limit plus windowMin", used)
			}
			deliveries := ch.Deliveries.Take(math.MaxInt)
			go func() {
				for _, d := range deliveries {
					_, _ = ch.Publish(t.Context(), Publishing{Content: d.Content, Spooled: d.Lease.Spooled()})
				}
			}()
			for i, want := range bodies {
				if got, err := server.readBody(); err != nil || !bytes.Equal(got, want) {
					t.Errorf("body of %d bytes was published as %d bytes, err = %v", len(want), len(got), err)
				}
				if loaded, err := deliveries[i].Load(); err != nil || !bytes.Equal(loaded.Body(), want) {
					t.Errorf("a body of %d bytes differs after Load, err = %v", len(want), err)
				}
			}
			synctest.Wait()
			for _, d := range deliveries {
				d.Lease.Release()
			}
			if used := memory.Account.Used(); used != usedByOthers || isSpooling() {
				t.Errorf("%d bytes remain; spooled: %t", used-usedByOthers, isSpooling())
			}
		})
	}
}

func TestConnectionUsesHalfOfAccount(t *testing.T) {
	memory := newMemory(t, 8<<20)
	withConnMemory(t, memory, func(t *testing.T, server *fakeServer, _ *Conn, _ *Channel) {
		if sent := server.deliverInBackground(8, func() {}); sent.Load() != 4 {
			t.Errorf("the client read %d MiB, want 4", sent.Load())
		}
	})
}

func TestBehindDeliveriesDisablesReadAhead(t *testing.T) {
	withConnMemory(t, newMemory(t, 1<<20), func(t *testing.T, server *fakeServer, _ *Conn, ch *Channel) {
		sent := server.deliverInBackground(4, func() { server.respond(&wire.TxCommitOk{}) })
		result := make(chan error)
		go func() { result <- ch.Commit(BehindDeliveries(t.Context())) }()
		synctest.Wait()
		if sent.Load() != spoolWindow>>20 {
			t.Errorf("the client read %d MiB, want spoolWindow", sent.Load())
		}
		for _, d := range ch.Deliveries.Take(math.MaxInt) {
			d.Lease.Release()
		}
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestCloseReleasesMemoryAndSpool(t *testing.T) {
	for name, closeFunc := range map[string]func(*testing.T, *Conn, *Channel){
		"connection": func(_ *testing.T, c *Conn, _ *Channel) { c.Close() },
		"channel":    func(t *testing.T, _ *Conn, ch *Channel) { _ = ch.Close(t.Context()) },
	} {
		memory, isSpooling := newMemoryWithSpoolCheck(t, 3<<20)
		withConnMemory(t, memory, func(t *testing.T, server *fakeServer, c *Conn, ch *Channel) {
			stop := c.ReadAhead()
			server.deliverInBackground(8, func() { server.respond(&wire.ChannelCloseOk{}) })
			stop()
			if memory.Account.Used() > 3<<20 || !isSpooling() {
				t.Fatalf("reading ahead took %d bytes; spooled: %t", memory.Account.Used(), isSpooling())
			}
			closeFunc(t, c, ch)
			synctest.Wait()
			if memory.Account.Used() != 0 || isSpooling() {
				t.Errorf("%s: %d bytes remain; spooled: %t", name, memory.Account.Used(), isSpooling())
			}
		})
	}
}

func TestPublishOfReleasedBodyFails(t *testing.T) {
	withConnMemory(t, newMemory(t, 1), func(t *testing.T, server *fakeServer, _ *Conn, ch *Channel) {
		_ = server.deliver(1, nil, randomBytes(blockBytes))
		_ = server.deliver(2, nil, randomBytes(blockBytes)) // keeps the file open
		synctest.Wait()
		d := ch.Deliveries.Take(1)[0]
		releasedMessage := Publishing{Content: d.Content, Spooled: d.Lease.Spooled()}
		d.Lease.Release()
		_ = server.deliver(3, nil, randomBytes(blockBytes))
		_, _ = ch.Publish(t.Context(), releasedMessage)
		if _, err := server.readBody(); err == nil || !errors.Is(ch.Err(), errReleased) {
			t.Errorf("server error = %v, channel error = %v, want errReleased", err, ch.Err())
		}
	})
}

func TestSpoolFailureClosesConnection(t *testing.T) {
	memory := Memory{Account: budget.NewAccount(1), Spool: NewSpool(filepath.Join(t.TempDir(), "missing", "spool"))}
	withConnMemory(t, memory, func(t *testing.T, server *fakeServer, c *Conn, ch *Channel) {
		server.deliverInBackground(1, func() {})
		if err := c.Err(); err == nil || !strings.Contains(err.Error(), "cannot be kept on disk") || ch.Deliveries.Len() > 0 {
			t.Errorf("connection error = %v with %d deliveries, want a spool error and none", err, ch.Deliveries.Len())
		}
	})
}

func TestSpooledBodiesMayInterleave(t *testing.T) {
	spool := newMemory(t, 1).Spool
	write := func(size int) *SpooledBody {
		b := &SpooledBody{spool: spool, size: size}
		if err := b.append(randomBytes(size)); err != nil {
			t.Fatal(err)
		}
		return b
	}
	first, second := write(blockBytes), write(blockBytes+1)
	first.release()
	third := write(3 * blockBytes) // its blocks lie before and after those of second
	for _, b := range []*SpooledBody{second, third} {
		d := Delivery{Content: mq.NewContent("", "", nil, 0), Lease: Lease{spooled: b}}
		if got, err := d.Load(); err != nil || !bytes.Equal(got.Body(), randomBytes(b.size)) {
			t.Errorf("the body of %d bytes has changed: %v", b.size, err)
		}
	}
	third.release()
	second.release()
}
