//go:build unix

package scale

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/test/harness"
)

const (
	oldReaders = 20
	// oldReaderRate is the bytes per second of each paced reader of old data.
	oldReaderRate = 5e6
	// retentionBytes bounds the disk space of a stream whose rate is measured.
	retentionBytes = 400e6
)

// streamBench measures three new nodes of Warren, or the broker at the addresses in BROKER.
type streamBench struct {
	*streamBroker
	*meter   // has no cluster if an external broker is measured
	duration time.Duration
	streams  int
}

func TestStreams(t *testing.T) {
	length := envInt("LENGTH", 0)
	if length == 0 {
		t.Skip("run it with make bench-streams")
	}
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("TIME"), "10s"))
	if err != nil {
		t.Fatal(err)
	}
	b := &streamBench{&streamBroker{t: t}, newMeter(t, nil), duration, envInt("STREAMS", nodes)}
	if b.addresses = strings.FieldsFunc(os.Getenv("BROKER"), isComma); len(b.addresses) == 0 {
		b.startWarren(t)
	}
	for _, text := range strings.FieldsFunc(os.Getenv("BROKER_PIDS"), isComma) {
		pid, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal("BROKER_PIDS: ", err)
		}
		b.pids = append(b.pids, pid)
	}
	parts := strings.FieldsFunc(cmp.Or(os.Getenv("PARTS"), "rates,readers,length"), isComma)
	if slices.Contains(parts, "rates") {
		b.measureRates(diskRate(t, min(length, 2e9)))
	}
	if !slices.Contains(parts, "readers") && !slices.Contains(parts, "length") {
		return
	}
	before := b.maxResidentMB()
	long, remove := b.create(0, 0)
	messages := b.fill(long, length)
	if slices.Contains(parts, "length") {
		b.measureLength(long, before)
	}
	if slices.Contains(parts, "readers") {
		b.measureOldReaders(long, messages)
	}
	remove()
	if b.c != nil {
		b.measureDeletion(int64(length))
	}
}

func isComma(r rune) bool { return r == ',' }

func (b *streamBench) startWarren(t *testing.T) {
	b.c = harness.New(t, nodes, nodeFlags()...)
	port := harness.BasePort(t, nodes)
	for i := range nodes {
		b.addresses = append(b.addresses, fmt.Sprint("127.0.0.1:", port+i))
		n := b.c.Node(i + 1)
		n.Flags("--stream-listen", b.addresses[i])
		n.Start()
	}
	b.c.WaitReady()
	b.recordPIDs()
}

func (b *streamBench) recordPIDs() {
	b.pids = nil
	for i := range nodes {
		b.pids = append(b.pids, b.c.Node(i+1).PID())
	}
}

// maxResidentMB returns the memory of the largest process of the broker, in MB.
func (b *streamBench) maxResidentMB() (most int64) {
	for _, pid := range b.pids {
		most = max(most, harness.Memory(pid, "VmRSS")/1e6)
	}
	return most
}

// diskRate returns the bytes per second of sequential writes to the temporary directory, with a sync for each 64 MiB.
func diskRate(t *testing.T, total int) float64 {
	f, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(f.Name())
	defer f.Close()
	block, written := make([]byte, 64<<20), 0
	rand.Read(block)
	began := time.Now()
	for ; written < total; written += len(block) {
		if _, err := f.Write(block); cmp.Or(err, f.Sync()) != nil {
			t.Fatalf("cannot write and sync %s: %v", f.Name(), err)
		}
	}
	return float64(written) / time.Since(began).Seconds()
}

// measureRate measures streams that each have a publisher on the leader's node, and a reader on the next node.
func (b *streamBench) measureRate(bodyBytes int) rates {
	l := b.newLoad()
	for i := range b.streams {
		name, remove := b.create(i, retentionBytes)
		defer remove()
		l.read(i+1, name, 0, 0)
		l.publish(i, name, bodyBytes)
	}
	defer l.stop()
	return l.measure(b.duration)
}

func (b *streamBench) measureRates(disk float64) {
	b.logf("the disk writes %.0f MB/s sequentially", disk/1e6)
	small, large := b.measureRate(100), b.measureRate(1024)
	b.logf("100 B: %.0f messages/s confirmed, %.0f delivered, %.2f µs of the brokers' CPU time each", small.in, small.out, small.microseconds)
	b.logf("1 KiB: %.0f messages/s confirmed, %.0f delivered, %.2f µs of the brokers' CPU time each", large.in, large.out, large.microseconds)
	if b.c == nil {
		return
	}
	want := min(100_000, 0.7*disk/6/1024) // each of three nodes writes each byte twice
	b.reportGoal("messages of 100 B per second", fmt.Sprintf("%.0f", min(small.in, small.out)), ">= 500000", min(small.in, small.out) >= 500_000)
	b.reportGoal("messages of 1 KiB per second", fmt.Sprintf("%.0f", min(large.in, large.out)), fmt.Sprintf(">= %.0f", want), min(large.in, large.out) >= want)
	b.reportGoal("µs of CPU time for 1 KiB", fmt.Sprintf("%.1f", large.microseconds), "<= 13", large.microseconds <= 13)
}

// fill publishes messages of 1 KiB until a stream has a length in bytes, and returns their number.
func (b *streamBench) fill(stream string, length int) uint64 {
	l, began := b.newLoad(), time.Now()
	defer l.stop()
	for l.publish(0, stream, 1024); l.confirmed.Load()*1024 < int64(length) && l.ctx.Err() == nil; {
		<-time.After(10 * time.Millisecond)
	}
	b.logf("filled a stream with %d MB in %.1f s", l.confirmed.Load()*1024/1e6, time.Since(began).Seconds())
	return uint64(l.confirmed.Load())
}

func (b *streamBench) measureLength(stream string, before int64) {
	b.logf("resident memory of the largest node: %d MB before the stream, %d MB after filling it", before, b.maxResidentMB())
	if b.c == nil {
		return
	}
	began := time.Now()
	b.restart()
	b.recordPIDs()
	for i := range nodes {
		c := b.connect(i, &wire.Subscribe{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetLast}})
		_ = c.SetDeadline(time.Now().Add(streamTimeout))
		if err := cmp.Or(c.Send(&wire.Credit{Credit: 1}), c.nextFrame(new(wire.Deliver)), c.Close()); err != nil {
			b.meter.t.Fatal(err)
		}
	}
	took := time.Since(began)
	b.reportGoal("kill, start, and read on all nodes", took.Round(time.Millisecond).String(), "<= 5s", took <= 5*time.Second)
	started := b.maxResidentMB()
	<-time.After(b.duration)
	b.logf("resident memory of the largest node: %d MB after the start, %d MB %v later", started, b.maxResidentMB(), b.duration)
}

// measureOldReaders measures the publishers alternately with and without concurrent readers of old data.
func (b *streamBench) measureOldReaders(stream string, messages uint64) {
	for range envInt("ROUNDS", 3) {
		alone := b.measureRate(1024).in
		for _, limit := range []int{oldReaderRate, 0} {
			l, began := b.newLoad(), time.Now()
			for i := range oldReaders {
				l.read(i, stream, messages, limit)
			}
			beside := b.measureRate(1024).in
			read := float64(l.received.Load()) / time.Since(began).Seconds()
			l.stop()
			b.logf("%d readers of old data, %s, take %.0f MB/s: publishers of 1 KiB get %.0f instead of %.0f messages/s (%+.0f %%)",
				oldReaders, map[bool]string{true: "paced", false: "at full speed"}[limit > 0], read/1e6, beside, alone, 100*(beside/alone-1))
		}
	}
}

// measureDeletion waits until the nodes have freed most of a deleted stream's disk space.
func (b *streamBench) measureDeletion(length int64) {
	const logs = 800e6 // a node's reserved space, and the preallocated and the recent part of its log
	began := time.Now()
	used := b.disk()
	for ; slices.Max(used[:]) > logs+length/20 && time.Since(began) < streamTimeout; used = b.disk() {
		<-time.After(time.Second)
	}
	b.logf("%.0f s after the deletion the nodes use %s of disk", time.Since(began).Seconds(), mib(used))
}
