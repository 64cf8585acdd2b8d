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
	// FetchBytesMax is how much of a file one request asks for.
	FetchBytesMax = 1 << 20
	// fetchesInFlight is how many requests wait for their answers.
	fetchesInFlight = 4
	// fetchTriesMax is how often in a row a wrong checksum is asked again.
	fetchTriesMax = 3
	// filesMax bounds the files of a snapshot.
	filesMax = 512 << 10
	// installBytesMax bounds the request that lists them.
	installBytesMax = 64 << 20
	// sumBytes of CRC-32C precede what the answer to a fetch brings.
	sumBytes = 4
)

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errFetchSum = errors.New("checksum mismatch in data from a peer")
)

// FetchStats are figures of the files that snapshots consist of: what this node
// got from others, had already, and gave to others.
type FetchStats struct {
	FetchedFiles, SkippedFiles              uint64
	FetchedBytes, SkippedBytes, ServedBytes uint64
	BadChecksums                            uint64 // pieces that were refused and asked for again
	Refused                                 uint64 // snapshots that made no sense or had no room
}

// Fetches counts what FetchStats says.
type Fetches struct {
	fetchedFiles, skippedFiles, fetched, skipped, served, badSums, refused atomic.Uint64
}

// Stats are the figures by now.
func (f *Fetches) Stats() FetchStats {
	return FetchStats{
		FetchedFiles: f.fetchedFiles.Load(), SkippedFiles: f.skippedFiles.Load(),
		FetchedBytes: f.fetched.Load(), SkippedBytes: f.skipped.Load(), ServedBytes: f.served.Load(),
		BadChecksums: f.badSums.Load(), Refused: f.refused.Load(),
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

// fileBytesMin is the least that a file takes in a list.
const fileBytesMin = 3

// readFiles reads a list of files; whether they make sense is for snapshot to say.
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

// fetchRequest asks for a part of a file.
type fetchRequest struct {
	file  int // in the snapshot's list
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
		return fetchRequest{}, fmt.Errorf("%w: %d bytes at %d of file %d", errBulk, n, off, file)
	}
	return fetchRequest{int(file), int64(off), int(n)}, nil
}

// fetcher gets what an arrival lacks, a file at a time, in order.
type fetcher struct {
	conn     net.Conn
	gid      uint64
	arrival  *snapshot.Arrival
	patience time.Duration
	rate     *Limiter // nil if only the sender limits the rate
	figures  *Fetches

	lacks []snapshot.Lack
	got   fetchPlace // everything before it is in the arrival
	next  fetchPlace // everything before it is asked for
	asked []fetchAsk // and not answered, in order
	corr  uint64
	tries int
	buf   []byte
}

// fetchPlace is a place in what an arrival lacks.
type fetchPlace struct {
	lack int
	off  int64
}

type fetchAsk struct {
	fetchRequest
	corr uint64
	void bool // behind a piece that came damaged: it is asked for again
}

func (f *fetcher) run(ctx context.Context) error {
	if f.lacks = f.arrival.Lacks(); len(f.lacks) == 0 {
		return nil
	}
	f.got = fetchPlace{0, f.lacks[0].From}
	f.next = f.got
	f.buf = make([]byte, sumBytes+FetchBytesMax)
	for f.got.lack < len(f.lacks) {
		if err := f.ask(ctx); err != nil {
			return err
		}
		if err := f.take(); err != nil {
			return err
		}
	}
	return nil
}

// ask keeps requests in flight, as many as the rate allows. It waits for that
// only if nothing is on its way that could be worked on meanwhile.
func (f *fetcher) ask(ctx context.Context) error {
	for len(f.asked) < fetchesInFlight && f.next.lack < len(f.lacks) {
		l := &f.lacks[f.next.lack]
		q := fetchRequest{l.Index, f.next.off, int(min(FetchBytesMax, l.Bytes-f.next.off))}
		if len(f.asked) == 0 {
			if err := f.rate.take(ctx, q.bytes); err != nil {
				return err
			}
		} else if !f.rate.tryTake(q.bytes) {
			return nil
		}
		f.corr++
		if err := rpc.Write(f.conn, rpc.Head{Type: rpc.TypeFetch, Group: f.gid, Correlation: f.corr}, q.append(nil)); err != nil {
			return err
		}
		f.asked = append(f.asked, fetchAsk{fetchRequest: q, corr: f.corr})
		f.next = f.after(f.next, q.bytes)
	}
	return nil
}

func (f *fetcher) after(at fetchPlace, n int) fetchPlace {
	at.off += int64(n)
	if at.off < f.lacks[at.lack].Bytes {
		return at
	}
	at.lack++
	at.off = 0
	if at.lack < len(f.lacks) {
		at.off = f.lacks[at.lack].From
	}
	return at
}

// take takes the next answer.
func (f *fetcher) take() error {
	f.conn.SetReadDeadline(time.Now().Add(f.patience))
	h, body, err := rpc.ReadInto(f.conn, f.buf)
	if err != nil {
		return err
	}
	a := f.asked[0]
	f.asked = f.asked[1:]
	switch {
	case h.Type != rpc.TypeFetch || h.Correlation != a.corr:
		return fmt.Errorf("%w: type %d, answer to %d instead of %d", errBulk, h.Type, h.Correlation, a.corr)
	case h.Flags&rpc.FlagError != 0:
		return &rpc.RemoteError{Text: string(body)}
	case len(body) != sumBytes+a.bytes:
		return fmt.Errorf("%w: %d bytes for the %d that were asked for", errBulk, len(body)-sumBytes, a.bytes)
	case a.void:
		return nil
	}
	data := body[sumBytes:]
	if crc32.Checksum(data, castagnoli) != binary.BigEndian.Uint32(body) {
		return f.again(a)
	}
	f.tries = 0
	return f.keep(a, data)
}

// again asks anew for what follows p.got.
func (f *fetcher) again(a fetchAsk) error {
	f.figures.badSums.Add(1)
	if f.tries++; f.tries >= fetchTriesMax {
		return fmt.Errorf("%w: %d bytes at %d of file %d, %d times", errFetchSum, a.bytes, a.off, a.file, f.tries)
	}
	for i := range f.asked {
		f.asked[i].void = true
	}
	f.next = f.got
	return nil
}

func (f *fetcher) keep(a fetchAsk, data []byte) error {
	if err := f.arrival.WriteAt(a.file, data, a.off); err != nil {
		return err
	}
	f.figures.fetched.Add(uint64(len(data)))
	at := f.got.lack
	if f.got = f.after(f.got, len(data)); f.got.lack == at {
		return nil
	}
	if err := f.arrival.Finish(a.file); err != nil {
		return err
	}
	f.figures.fetchedFiles.Add(1)
	return nil
}
