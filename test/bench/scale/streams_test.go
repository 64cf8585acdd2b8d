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
	catchUpReaders = 20
	// catchUpReaderRate is the bytes per second of each rate-limited reader of old data.
	catchUpReaderRate = 5e6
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
		t.Skip("run it with make bench NAME=streams")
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
	longStream, remove := b.createStream(0, 0)
	messages := b.fillStream(longStream, length)
	if slices.Contains(parts, "length") {
		b.measureRestartAndMemory(longStream, before)
	}
	if slices.Contains(parts, "readers") {
		b.measureCatchUpReaders(longStream, messages)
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
func (b *streamBench) maxResidentMB() (maxMB int64) {
	for _, pid := range b.pids {
		maxMB = max(maxMB, harness.Memory(pid, "VmRSS")/1e6)
	}
	return maxMB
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
		name, remove := b.createStream(i, retentionBytes)
		defer remove()
		l.addReader(i+1, name, 0, 0)
		l.addPublisher(i, name, bodyBytes)
	}
	defer l.stop()
	return l.measure(b.duration)
}

func (b *streamBench) measureRates(disk float64) {
	b.logf("the disk writes %.0f MB/s sequentially", disk/1e6)
	small, large := b.measureRate(100), b.measureRate(1024)
	b.logf("100 B: %.0f messages/s confirmed, %.0f delivered, %.2f µs of the brokers' CPU time each", small.confirmed, small.delivered, small.cpuMicros)
	b.logf("1 KiB: %.0f messages/s confirmed, %.0f delivered, %.2f µs of the brokers' CPU time each", large.confirmed, large.delivered, large.cpuMicros)
	if b.c == nil {
		return
	}
	want := min(100_000, 0.7*disk/6/1024) // each of three nodes writes each byte twice
	b.reportGoal("messages of 100 B per second", fmt.Sprintf("%.0f", min(small.confirmed, small.delivered)), ">= 500000", min(small.confirmed, small.delivered) >= 500_000)
	b.reportGoal("messages of 1 KiB per second", fmt.Sprintf("%.0f", min(large.confirmed, large.delivered)), fmt.Sprintf(">= %.0f", want), min(large.confirmed, large.delivered) >= want)
	b.reportGoal("µs of CPU time for 1 KiB", fmt.Sprintf("%.1f", large.cpuMicros), "<= 13", large.cpuMicros <= 13)
}

// fillStream publishes messages of 1 KiB until a stream has a length in bytes, and returns their number.
func (b *streamBench) fillStream(stream string, length int) uint64 {
	l, began := b.newLoad(), time.Now()
	defer l.stop()
	for l.addPublisher(0, stream, 1024); l.confirmed.Load()*1024 < int64(length) && l.ctx.Err() == nil; {
		<-time.After(10 * time.Millisecond)
	}
	b.logf("filled a stream with %d MB in %.1f s", l.confirmed.Load()*1024/1e6, time.Since(began).Seconds())
	return uint64(l.confirmed.Load())
}

func (b *streamBench) measureRestartAndMemory(stream string, memoryBefore int64) {
	b.logf("resident memory of the largest node: %d MB before the stream, %d MB after filling it", memoryBefore, b.maxResidentMB())
	if b.c == nil {
		return
	}
	began := time.Now()
	b.restartAll()
	b.recordPIDs()
	for i := range nodes {
		c := b.connect(i, &wire.Subscribe{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetLast}})
		_ = c.SetDeadline(time.Now().Add(streamTimeout))
		if err := cmp.Or(c.Send(&wire.Credit{Credit: 1}), c.nextFrame(new(wire.Deliver)), c.Close()); err != nil {
			b.meter.t.Fatal(err)
		}
	}
	elapsed := time.Since(began)
	b.reportGoal("kill, start, and read on all nodes", elapsed.Round(time.Millisecond).String(), "<= 5s", elapsed <= 5*time.Second)
	memoryAfterStart := b.maxResidentMB()
	<-time.After(b.duration)
	b.logf("resident memory of the largest node: %d MB after the start, %d MB %v later", memoryAfterStart, b.maxResidentMB(), b.duration)
}

// measureCatchUpReaders measures the publishers alternately with and without concurrent readers of old data.
func (b *streamBench) measureCatchUpReaders(stream string, messages uint64) {
	for range envInt("ROUNDS", 3) {
		baselineRate := b.measureRate(1024).confirmed
		for _, limit := range []int{catchUpReaderRate, 0} {
			l, began := b.newLoad(), time.Now()
			for i := range catchUpReaders {
				l.addReader(i, stream, messages, limit)
			}
			contendedRate := b.measureRate(1024).confirmed
			readRate := float64(l.receivedBytes.Load()) / time.Since(began).Seconds()
			l.stop()
			b.logf("%d readers of old data, %s, take %.0f MB/s: publishers of 1 KiB get %.0f instead of %.0f messages/s (%+.0f %%)",
				catchUpReaders, map[bool]string{true: "paced", false: "at full speed"}[limit > 0], readRate/1e6, contendedRate, baselineRate, 100*(contendedRate/baselineRate-1))
		}
	}
}

// measureDeletion waits until the nodes have freed most of a deleted stream's disk space.
func (b *streamBench) measureDeletion(length int64) {
	const overheadBytes = 800e6 // a node's reserved space, plus the preallocated and recent parts of its log
	began := time.Now()
	used := b.diskUsage()
	for ; slices.Max(used[:]) > overheadBytes+length/20 && time.Since(began) < streamTimeout; used = b.diskUsage() {
		<-time.After(time.Second)
	}
	b.logf("%.0f s after the deletion the nodes use %s of disk", time.Since(began).Seconds(), formatMiB(used))
}
