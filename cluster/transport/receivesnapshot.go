package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/storage/snapshot"
)

// ServeBulk receives one snapshot on c for the group that it names.
func ServeBulk(c net.Conn, find func(gid uint64) *Transport) error {
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(bulkIdleTimeout))
	head, body, err := rpc.Read(c, installBytesMax)
	if err != nil {
		return fmt.Errorf("read snapshot header: %w", err)
	}
	h := rpc.Head{Type: rpc.TypeInstall, Flags: rpc.FlagResponse, Group: head.Group}
	response, err := receiveSnapshot(c, head, body, find)
	if err != nil {
		h.Flags |= rpc.FlagError
		response = []byte(err.Error())
	}
	return rpc.Write(c, h, response)
}

func receiveSnapshot(c net.Conn, head rpc.Head, body []byte, find func(gid uint64) *Transport) ([]byte, error) {
	t := find(head.Group)
	if t == nil {
		return nil, ErrNoGroup
	}
	cmd, files, err := decodeInstall(body)
	if head.Type != rpc.TypeInstall || err != nil || cmd.Size < 0 || !hasValidConfiguration(cmd) {
		return nil, wire.ErrMalformed
	}
	if _, refused := t.Health.CheckRequest(cmd, t.header()); refused {
		return nil, errLogDamaged
	}
	stop := startKeepAlive(c, head.Group)
	defer stop()
	return t.receiveSnapshot(c, cmd, files)
}

// hasValidConfiguration reports whether the configuration in a request can be decoded. Raft panics otherwise.
func hasValidConfiguration(cmd *raft.InstallSnapshotRequest) (ok bool) {
	defer func() { ok = recover() == nil }()
	if cmd.SnapshotVersion > 0 {
		raft.DecodeConfiguration(cmd.Configuration)
	}
	return true
}

// startKeepAlive sends FlagWorking frames until stop is called.
func startKeepAlive(c net.Conn, gid uint64) (stop func()) {
	end := make(chan struct{})
	var work sync.WaitGroup
	work.Go(func() {
		for await.For(await.Closed(end), keepAliveInterval) {
			if err := rpc.Write(c, rpc.Head{Type: rpc.TypeInstall, Flags: rpc.FlagResponse | rpc.FlagWorking, Group: gid}, nil); err != nil {
				c.Close() // also ends the reader
				return
			}
		}
	})
	return func() {
		close(end)
		work.Wait()
	}
}

// receiveSnapshot downloads a snapshot completely before passing it to Raft, so that Raft's main loop, which
// handles heartbeats, does not wait for the network. The parts of an incomplete download are kept for the
// next snapshot.
func (t *Transport) receiveSnapshot(c net.Conn, cmd *raft.InstallSnapshotRequest, files []snapshot.File) ([]byte, error) {
	in := &install{term: cmd.Term, cancel: func() { c.Close() }}
	if err := t.installSlot.acquire(in); err != nil {
		return nil, err
	}
	defer t.installSlot.release(in)
	defer context.AfterFunc(t.ctx, in.cancel)()
	log := t.Log.With("index", cmd.LastLogIndex, "term", cmd.LastLogTerm)

	space := &reservation{all: t.Reservations}
	defer space.release(math.MaxInt64)
	refusedBytes := int64(0)
	receiver, err := t.Snapshots.StartReceive(files, func(bytes int64) error {
		err := space.take(bytes + cmd.Size)
		if err != nil {
			refusedBytes = bytes + cmd.Size
		}
		return err
	})
	t.Health.RefusedBytes.Store(refusedBytes)
	t.Health.LacksSpace.Store(errors.Is(err, errNoSpace))
	if err != nil {
		t.Fetches.refused.Add(1)
		log.Error("rejected a snapshot from a peer", "err", err)
		return nil, err
	}
	if err := t.download(c, cmd, receiver, space); err != nil {
		log.Warn("snapshot transfer failed; the received files are kept for the next attempt", "err", err)
		return nil, errors.Join(err, receiver.Close(false))
	}
	state, err := receiver.Offer(cmd.LastLogIndex, cmd.LastLogTerm)
	if err != nil {
		return nil, errors.Join(err, receiver.Close(false))
	}
	done := make(chan raft.RPCResponse, 1)
	t.deliver(inbound{rpc: raft.RPC{Command: cmd, Reader: state}, done: func(r raft.RPCResponse) { done <- r }})
	r := <-done
	installed, ok := r.Response.(*raft.InstallSnapshotResponse)
	if err := receiver.Close(r.Error == nil && ok && installed.Success); err != nil {
		log.Warn("failed to delete a partially received snapshot", "err", err)
	}
	return encodeResponse(r)
}

// download fetches the missing files of a snapshot, and then its state.
func (t *Transport) download(c net.Conn, cmd *raft.InstallSnapshotRequest, receiver *snapshot.Receiver, space *reservation) error {
	missing := receiver.Missing()
	neededBytes := cmd.Size
	for _, l := range missing {
		neededBytes += l.Bytes - l.From
	}
	reused, bytes := receiver.Reused()
	t.Fetches.skippedFiles.Add(uint64(reused))
	t.Fetches.skippedBytes.Add(uint64(bytes))
	if reused+len(missing) > 0 {
		t.Log.Info("downloading a snapshot", "index", cmd.LastLogIndex, "files", len(missing), "bytes", neededBytes, "reused_files", reused, "reused_bytes", bytes)
		p := fetcher{conn: c, gid: t.Group, receiver: receiver, space: space, timeout: t.BulkTimeout, rate: t.Rate, counters: t.Fetches, missingFiles: missing}
		if err := p.run(t.ctx); err != nil {
			return err
		}
		if err := rpc.Write(c, rpc.Head{Type: rpc.TypeState, Group: t.Group}, nil); err != nil {
			return err
		}
	}
	return receiver.WriteState(&chunkReader{conn: c, timeout: t.BulkTimeout}, cmd.Size)
}

// chunkReader reads the chunks of a snapshot's state. A truncated stream is an error, never io.EOF.
type chunkReader struct {
	conn      net.Conn
	timeout   time.Duration
	remaining int
	err       error
}

func (p *chunkReader) Read(b []byte) (int, error) {
	if p.err != nil {
		return 0, p.err
	}
	p.conn.SetReadDeadline(time.Now().Add(p.timeout))
	if p.remaining == 0 {
		var head [4]byte
		if _, err := io.ReadFull(p.conn, head[:]); err != nil {
			p.err = fmt.Errorf("%w: %w", errSnapshotTruncated, err)
			return 0, p.err
		}
		p.remaining = int(binary.BigEndian.Uint32(head[:]))
		if p.remaining == 0 {
			p.err = io.EOF
			return 0, p.err
		}
		if p.remaining > chunkBytes {
			p.err = fmt.Errorf("%w: a piece of %d bytes", wire.ErrTooLong, p.remaining)
			return 0, p.err
		}
	}
	n, err := p.conn.Read(b[:min(len(b), p.remaining)])
	p.remaining -= n
	if err != nil {
		p.err = fmt.Errorf("%w: %w", errSnapshotTruncated, err)
	}
	return n, p.err
}
