package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"sync/atomic"
	"time"

	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/internal/fields"
	"warren/storage/snapshot"
)

const (
	// FetchBytesMax is the largest part of a file that one request fetches.
	FetchBytesMax = 1 << 20
	// fetchesInFlight is the number of outstanding requests.
	fetchesInFlight = 4
	// fetchTriesMax limits the consecutive checksum failures.
	fetchTriesMax = 3
	// filesMax limits the files of a snapshot.
	filesMax = 512 << 10
	// installBytesMax limits the size of an install request, which lists the snapshot's files.
	installBytesMax = 64 << 20
	// checksumBytes is the size of the CRC-32C before the data of a fetch response.
	checksumBytes = 4
)

var (
	castagnoli       = crc32.MakeTable(crc32.Castagnoli)
	errFetchChecksum = errors.New("checksum mismatch in data from a peer")
)

// FetchStats counts the snapshot files that this node fetched, already had, and served.
type FetchStats struct {
	FetchedFiles, SkippedFiles              uint64
	FetchedBytes, SkippedBytes, ServedBytes uint64
	BadChecksums                            uint64 // chunks that were rejected and fetched again
	Refused                                 uint64 // snapshots that were invalid or did not fit on the disk
}

// FetchCounters holds the counters behind FetchStats.
type FetchCounters struct {
	fetchedFiles, skippedFiles, fetchedBytes, skippedBytes, servedBytes, badChecksums, refused atomic.Uint64
}

// Stats returns the current values.
func (f *FetchCounters) Stats() FetchStats {
	return FetchStats{
		FetchedFiles: f.fetchedFiles.Load(), SkippedFiles: f.skippedFiles.Load(),
		FetchedBytes: f.fetchedBytes.Load(), SkippedBytes: f.skippedBytes.Load(), ServedBytes: f.servedBytes.Load(),
		BadChecksums: f.badChecksums.Load(), Refused: f.refused.Load(),
	}
}

// appendFiles appends the list of a snapshot's files to its request.
func appendFiles(dst []byte, files []snapshot.File) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(files)))
	for _, f := range files {
		dst = fields.AppendString(dst, f.Name)
		dst = binary.AppendVarint(dst, f.Bytes)
		dst = fields.AppendString(dst, f.ID)
	}
	return dst
}

// fileBytesMin is the minimum size of an encoded file entry.
const fileBytesMin = 3

// readFiles decodes a list of files. Package snapshot validates them.
func readFiles(d *wire.Decoder) []snapshot.File {
	n := d.Uint()
	if n == 0 || n > min(filesMax, uint64(len(d.Rest())/fileBytesMin)) {
		d.Fail()
		return nil
	}
	files := make([]snapshot.File, n)
	for i := range files {
		files[i] = snapshot.File{Name: d.Text(), Bytes: d.Int(), ID: d.Text()}
	}
	return files
}

// fetchRequest requests a part of a file.
type fetchRequest struct {
	file  int // index in the snapshot's list
	off   int64
	bytes int
}

func (q fetchRequest) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(q.file))
	dst = binary.AppendUvarint(dst, uint64(q.off))
	return binary.AppendUvarint(dst, uint64(q.bytes))
}

func decodeFetch(b []byte, files []snapshot.File) (fetchRequest, error) {
	d := wire.Decode(b)
	file, off, n := d.Uint(), d.Uint(), d.Uint()
	if err := d.End(); err != nil {
		return fetchRequest{}, err
	}
	if file >= uint64(len(files)) || n == 0 || n > FetchBytesMax || off > uint64(files[file].Bytes) || n > uint64(files[file].Bytes)-off {
		return fetchRequest{}, fmt.Errorf("%w: %d bytes at %d of file %d", errBulkProtocol, n, off, file)
	}
	return fetchRequest{int(file), int64(off), int(n)}, nil
}

// fetcher fetches the missing parts of an incoming snapshot, one file at a time, in order.
type fetcher struct {
	conn     net.Conn
	gid      uint64
	receiver *snapshot.Receiver
	space    *reservation
	timeout  time.Duration
	rate     *Limiter // for the blocks with rpc.FlagLimited
	counters *FetchCounters

	missingFiles     []snapshot.MissingFile
	storedPos        fetchPosition  // everything before it is stored
	requestPos       fetchPosition  // everything before it is requested
	pending          []pendingFetch // requests in flight, in order
	correlation      uint64
	checksumFailures int
	buf              []byte
}

// fetchPosition is a position in fetcher.missingFiles.
type fetchPosition struct {
	index int
	off   int64
}

type pendingFetch struct {
	fetchRequest
	correlation uint64
	discard     bool // follows a corrupt chunk, and is requested again
}

func (f *fetcher) run(ctx context.Context) error {
	if f.missingFiles = f.receiver.Missing(); len(f.missingFiles) == 0 {
		return nil
	}
	f.storedPos = fetchPosition{0, f.missingFiles[0].From}
	f.requestPos = f.storedPos
	f.buf = make([]byte, checksumBytes+FetchBytesMax)
	for f.storedPos.index < len(f.missingFiles) {
		if err := f.sendRequests(); err != nil {
			return err
		}
		if err := f.readResponse(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sendRequests fills the request window.
func (f *fetcher) sendRequests() error {
	for len(f.pending) < fetchesInFlight && f.requestPos.index < len(f.missingFiles) {
		l := &f.missingFiles[f.requestPos.index]
		q := fetchRequest{l.Index, f.requestPos.off, int(min(FetchBytesMax, l.Bytes-f.requestPos.off))}
		f.correlation++
		if err := rpc.Write(f.conn, rpc.Head{Type: rpc.TypeFetch, Group: f.gid, Correlation: f.correlation}, q.append(nil)); err != nil {
			return err
		}
		f.pending = append(f.pending, pendingFetch{fetchRequest: q, correlation: f.correlation})
		f.requestPos = f.advance(f.requestPos, q.bytes)
	}
	return nil
}

func (f *fetcher) advance(at fetchPosition, n int) fetchPosition {
	at.off += int64(n)
	if at.off < f.missingFiles[at.index].Bytes {
		return at
	}
	at.index++
	at.off = 0
	if at.index < len(f.missingFiles) {
		at.off = f.missingFiles[at.index].From
	}
	return at
}

// readResponse reads and processes the next response.
func (f *fetcher) readResponse(ctx context.Context) error {
	f.conn.SetReadDeadline(time.Now().Add(f.timeout))
	h, body, err := rpc.ReadInto(f.conn, f.buf)
	if err != nil {
		return err
	}
	a := f.pending[0]
	f.pending = f.pending[1:]
	switch {
	case h.Type != rpc.TypeFetch || h.Correlation != a.correlation:
		return fmt.Errorf("%w: type %d, answer to %d instead of %d", errBulkProtocol, h.Type, h.Correlation, a.correlation)
	case h.Flags&rpc.FlagError != 0:
		return &rpc.RemoteError{Text: string(body)}
	case len(body) != checksumBytes+a.bytes:
		return fmt.Errorf("%w: %d bytes for the %d that were asked for", errBulkProtocol, len(body)-checksumBytes, a.bytes)
	case a.discard:
		return nil
	}
	data := body[checksumBytes:]
	if crc32.Checksum(data, castagnoli) != binary.BigEndian.Uint32(body) {
		return f.refetch(a)
	}
	f.checksumFailures = 0

	if h.Flags&rpc.FlagLimited != 0 {
		if err := f.rate.wait(ctx, len(data)); err != nil {
			return err
		}
	}
	return f.store(a, data)
}

// refetch rewinds to f.storedPos after a checksum failure.
func (f *fetcher) refetch(a pendingFetch) error {
	f.counters.badChecksums.Add(1)
	if f.checksumFailures++; f.checksumFailures >= fetchTriesMax {
		return fmt.Errorf("%w: %d bytes at %d of file %d, %d times", errFetchChecksum, a.bytes, a.off, a.file, f.checksumFailures)
	}
	for i := range f.pending {
		f.pending[i].discard = true
	}
	f.requestPos = f.storedPos
	return nil
}

func (f *fetcher) store(a pendingFetch, data []byte) error {
	if err := f.receiver.WriteAt(a.file, data, a.off); err != nil {
		return err
	}
	f.space.release(int64(len(data)))
	f.counters.fetchedBytes.Add(uint64(len(data)))
	fileIndex := f.storedPos.index
	if f.storedPos = f.advance(f.storedPos, len(data)); f.storedPos.index == fileIndex {
		return nil
	}
	if err := f.receiver.Finish(a.file); err != nil {
		return err
	}
	f.counters.fetchedFiles.Add(1)
	return nil
}
