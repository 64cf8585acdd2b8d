package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/storage/snapshot"
)

const (
	// chunkBytes is the chunk size for a snapshot's state.
	chunkBytes = 256 << 10
	// bulkIdleTimeout is how long the peer of a bulk connection may be silent. The whole transfer has no
	// limit.
	bulkIdleTimeout = 60 * time.Second
	// fetchPauseMax is how long a follower may send keep-alives without requesting a file, while it links and
	// syncs the files that it has.
	fetchPauseMax = 10 * time.Minute
	// keepAliveInterval is how often a busy follower sends FlagWorking.
	keepAliveInterval = 2 * time.Second
)

var (
	errSnapshotTruncated = errors.New("snapshot stream ended early")
	errBulkProtocol      = errors.New("unexpected frame on a bulk connection")
)

// A RoleBulk connection carries one snapshot. The sender starts with a TypeInstall frame. If that lists
// files, the receiver requests the parts that it lacks (TypeFetch, served in order), and then the state
// (TypeState). The state is sent in chunks (u32 length, bytes), ending with a zero length. The receiver's
// response comes last. At any time before that, it may send FlagWorking frames or an error.

type sender struct {
	conn      net.Conn
	timeout   time.Duration
	rate      *Limiter
	exemption *rateExemption // may be nil
	counters  *FetchCounters
}

// send sends the snapshot in data. A snapshot.Reader pins its files while it is open, which covers the whole
// transfer.
func (s *sender) send(ctx context.Context, gid uint64, q *raft.InstallSnapshotRequest, data io.Reader) ([]byte, error) {
	var files []snapshot.File
	src, ok := data.(*snapshot.Reader)
	if ok {
		files = src.Files() // sent separately from the state
	}
	header := encodeInstall(q)
	if len(files) > 0 {
		header = appendFiles(header, files)
	}
	if len(header) > installBytesMax || len(files) > filesMax {
		return nil, fmt.Errorf("%w: a snapshot of %d files", wire.ErrTooLong, len(files))
	}
	if err := s.write(rpc.Head{Type: rpc.TypeInstall, Group: gid}, header); err != nil {
		return nil, err
	}
	if len(files) > 0 {
		if err := s.serveFiles(ctx, src, files); err != nil {
			return nil, err
		}
	}
	return s.sendState(data)
}

func (s *sender) write(h rpc.Head, body []byte) error {
	f := rpc.NewFrame(h, body, nil)
	s.conn.SetWriteDeadline(time.Now().Add(s.timeout))
	_, err := s.conn.Write(append(f.Head[:f.HeadBytes:f.HeadBytes], body...))
	return err
}

// serveFiles serves fetch requests until the receiver requests the state.
func (s *sender) serveFiles(ctx context.Context, src *snapshot.Reader, files []snapshot.File) (err error) {
	cache := fileCache{src: src, files: files}
	defer func() {
		cache.close()
		if err != nil {
			err = errors.Join(err, cache.verifyRecentFiles(ctx))
		}
	}()
	out := make([]byte, 0, rpc.HeadBytes+checksumBytes+FetchBytesMax)
	lastFetch := time.Now()
	for {
		s.conn.SetReadDeadline(time.Now().Add(s.timeout))
		h, body, err := rpc.Read(s.conn, rpc.ControlBytesMax)
		switch {
		case err != nil:
			return err
		case h.Flags&rpc.FlagError != 0:
			return &rpc.RemoteError{Text: string(body)}
		case h.Flags&rpc.FlagWorking != 0:
			if time.Since(lastFetch) > fetchPauseMax {
				return errors.New("timed out waiting for the follower to request a file")
			}
		case h.Type == rpc.TypeState:
			return nil
		case h.Type == rpc.TypeFetch:
			if out, err = s.serveFetch(ctx, &cache, h, body, out[:0]); err != nil {
				return err
			}
			lastFetch = time.Now()
		default:
			return fmt.Errorf("%w: type %d, flags %d", errBulkProtocol, h.Type, h.Flags)
		}
	}
}

// serveFetch serves one fetch request. An invalid request ends the connection.
func (s *sender) serveFetch(ctx context.Context, cache *fileCache, h rpc.Head, body, out []byte) ([]byte, error) {
	q, err := decodeFetch(body, cache.files)
	if err != nil {
		return out, err
	}

	response := rpc.Head{Type: rpc.TypeFetch, Flags: rpc.FlagResponse, Group: h.Group, Correlation: h.Correlation}
	if !s.exemption.claim(q.bytes) {
		response.Flags |= rpc.FlagLimited
		if err := s.rate.wait(ctx, q.bytes); err != nil {
			return out, err
		}
	}

	out = out[:rpc.HeadBytes+checksumBytes+q.bytes]
	data := out[rpc.HeadBytes+checksumBytes:]
	if err := cache.read(q, data); err != nil {
		return out, errors.Join(err, s.write(rpc.Head{Type: rpc.TypeFetch, Flags: rpc.FlagResponse | rpc.FlagError, Correlation: h.Correlation}, []byte(err.Error())))
	}
	f := rpc.NewFrame(response, out[rpc.HeadBytes:], nil)
	copy(out, f.Head[:rpc.HeadBytes])
	binary.BigEndian.PutUint32(out[rpc.HeadBytes:], crc32.Checksum(data, castagnoli))
	s.conn.SetWriteDeadline(time.Now().Add(s.timeout))
	if _, err := s.conn.Write(out); err != nil {
		return out, err
	}
	s.counters.servedBytes.Add(uint64(q.bytes))
	return out, nil
}

// installResult is the receiver's response to a snapshot.
type installResult struct {
	body []byte
	err  error
}

// fileCache keeps the most recently read file open.
type fileCache struct {
	src         *snapshot.Reader
	files       []snapshot.File
	file        *snapshot.FileReader
	fileIndex   int   // the index of file in files
	recentFiles []int // the files of the chunks that the receiver may not have accepted yet
}

// verifyRecentFiles checks the most recently sent files for corruption. A corrupt file makes the receiver abort
// the transfer, but the receiver's error does not always reach the sender.
func (o *fileCache) verifyRecentFiles(ctx context.Context) error {
	for _, file := range slices.Compact(o.recentFiles) {
		if err := o.src.Verify(ctx, file); err != nil {
			return err
		}
	}
	return nil
}

func (o *fileCache) read(q fetchRequest, b []byte) error {
	o.recentFiles = append(o.recentFiles[max(0, len(o.recentFiles)-fetchesInFlight):], q.file)
	if o.file == nil || o.fileIndex != q.file {
		o.close()
		f, err := o.src.OpenFile(q.file)
		if err != nil {
			return err
		}
		o.file, o.fileIndex = f, q.file
	}
	_, err := o.file.ReadAt(b, q.off)
	return err
}

func (o *fileCache) close() {
	if o.file != nil {
		o.file.Close() // read-only
		o.file = nil
	}
}

// sendState streams the state and waits for the response.
func (s *sender) sendState(data io.Reader) ([]byte, error) {
	c := s.conn
	result := make(chan installResult, 1)
	go func() { result <- s.readResult() }() // returns when c is closed, at the latest
	buf := make([]byte, 4+chunkBytes)
	for {
		n, err := io.ReadFull(data, buf[4:])
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			c.Close()
			<-result
			return nil, fmt.Errorf("read snapshot: %w", err)
		}
		binary.BigEndian.PutUint32(buf, uint32(n))
		c.SetWriteDeadline(time.Now().Add(s.timeout))
		if _, werr := c.Write(buf[:4+n]); werr != nil {
			return nil, remoteErrorOr(c, result, werr)
		}
		if n == 0 {
			break
		}
		if err != nil { // the last chunk; the terminator follows
			data = emptyReader{}
		}
	}
	a := <-result
	return a.body, a.err
}

type emptyReader struct{}

func (emptyReader) Read([]byte) (int, error) { return 0, io.EOF }

// remoteErrorOr returns the receiver's error if it has sent one, and otherwise err.
func remoteErrorOr(c net.Conn, result <-chan installResult, err error) error {
	t := time.NewTimer(time.Second)
	defer t.Stop()
	select {
	case a := <-result:
		var remote *rpc.RemoteError
		if errors.As(a.err, &remote) {
			err = a.err
		}
	case <-t.C:
		c.Close()
		<-result
	}
	return err
}

func (s *sender) readResult() installResult {
	for {
		s.conn.SetReadDeadline(time.Now().Add(s.timeout))
		h, body, err := rpc.Read(s.conn, rpc.ControlBytesMax)
		switch {
		case err != nil:
			return installResult{err: err}
		case h.Flags&rpc.FlagWorking != 0:
		case h.Flags&rpc.FlagError != 0:
			return installResult{err: &rpc.RemoteError{Text: string(body)}}
		default:
			return installResult{body: body}
		}
	}
}
