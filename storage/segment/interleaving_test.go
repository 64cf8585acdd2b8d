package segment

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"warren/internal/longtest"
	"warren/storage/vfs"
)

// interleaver runs random operations on a store and its model. It nests further operations at the points
// where the Pager or a snapshot does not hold the owner's lock. Everything runs on one goroutine, so that
// failures are reproducible.
type interleaver struct {
	*fixture
	t                *rapid.T
	fs               *vfs.Mem
	rand             *rand.Rand
	expected         model
	lastSeq          map[uint64]uint64
	views            []capturedView
	writerActive     bool // an operation of the writer goroutine is in progress
	readerActive     bool // an operation of the reader goroutine is in progress
	depth            int  // current nesting depth
	nestingDisabled  bool
	injectErrors     bool
	injectCorruption bool
	hasCorruptFile   bool
}

type capturedView struct {
	view     *View
	expected model
}

// hookedOwner calls do whenever its lock is taken. do simulates another goroutine that held the lock just
// before.
type hookedOwner struct {
	*fakeOwner
	do func()
}

func (o *hookedOwner) Lock() {
	o.fakeOwner.Lock()
	o.do()
}

func newInterleaver(t *rapid.T) *interleaver {
	x := &interleaver{
		t: t, fs: vfs.NewMem(), expected: model{}, lastSeq: map[uint64]uint64{},
		rand: rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1)),
	}
	x.fixture = newFixture(t, x.fs, 256<<10)
	x.pager.fileBytes = 256 << 10
	x.reuseAllBlocks()
	x.pager.backlogBytesMax.Store(rapid.SampledFrom([]int64{0, 1, 64 << 10}).Draw(t, "backlog"))
	x.owner = x.newOwner()
	x.fs.Inject(func(op vfs.Op, _ string) error {
		if x.shouldInterleave(4) {
			if op == vfs.OpSync || op == vfs.OpWriteOut {
				x.nest(x.mutate) // another sync of the file would block on this call
			} else {
				x.nest(x.randomOp)
			}
		}
		if op != vfs.OpRead && op != vfs.OpList && op != vfs.OpRemove && x.injectErrors && x.shouldInterleave(20) {
			return errInjected
		}
		return nil
	})
	return x
}

func (x *interleaver) newOwner() Owner {
	return &hookedOwner{x.fake, func() {
		if x.shouldInterleave(3) {
			x.nest(x.mutate)
		}
	}}
}

var errInjected = errors.New("no")

// shouldInterleave returns true with probability 1/n, if nesting is allowed.
func (x *interleaver) shouldInterleave(n int) bool {
	return !x.nestingDisabled && x.depth > 0 && x.depth < 4 && x.rand.IntN(n) == 0
}

func (x *interleaver) nest(f func()) {
	x.depth++
	f()
	x.depth--
}

// mutate runs random operations that require the owner's lock.
func (x *interleaver) mutate() {
	for range 1 + x.rand.IntN(5) {
		x.mutateOnce()
	}
}

func (x *interleaver) mutateOnce() {
	q := 1 + x.rand.Uint64N(3)
	switch x.rand.IntN(14) {
	case 0, 1, 2, 3:
		x.putRun(q)
	case 4, 5, 6, 7:
		x.dropRun(q)
	case 8:
		x.Get(q, x.randomSeq(q))
	case 9:
		x.ResidentOrPrefetch(q, x.randomSeq(q))
	case 10:
		if len(x.views) < 6 {
			x.captureView()
		}
	case 11:
		if x.rand.IntN(4) == 0 {
			x.DropQueue(q)
			delete(x.expected, q)
		}
	case 12: // put and drop at once
		x.putRun(q)
		x.drop(q, 0, x.lastSeq[q])
	case 13:
		seq := x.randomSeq(q)
		want, live := x.expected[q][seq]
		x.Fetch(q, seq, func(r Record) {
			if !live || !bytes.Equal(r.Body, want.Body) || r.ExpiryMs != want.ExpiryMs || r.Flags != want.Flags {
				x.t.Fatalf("Fetch returned an unexpected or different message %d of queue %d (live = %v)", seq, q, live)
			}
		})
	}
}

// randomOp runs a random operation that starts without the owner's lock.
func (x *interleaver) randomOp() {
	switch x.rand.IntN(9) {
	case 0, 1, 2:
		x.mutate()
	case 3:
		x.asWriter(func() { x.pager.pageOutToLimits() })
	case 4:
		x.asWriter(func() {
			if x.rand.IntN(4) == 0 {
				x.pageAllOut()
			}
			x.pager.pageOutStore(x.Store, (*Store).selectVictims)
		})
	case 5:
		x.asWriter(func() { x.pager.retireEmptyFiles(); x.pager.compactOneFile(); x.compactAny() })
	case 6:
		x.asReader(func() {
			if x.pager.freeMemoryForRead() {
				x.pager.readNext()
			}
		})
	case 7:
		x.saveAndRestore()
		x.asWriter(x.compactAny)
	case 8:
		x.maybeCorrupt()
	}
}

// compactAny compacts a random file, sparse or not.
func (x *interleaver) compactAny() {
	if files := x.folder.listFiles(); len(files) > 0 {
		x.checkErr(x.pager.compact(x.Store, files[x.rand.IntN(len(files))]))
	}
	x.pager.removeUnusedFiles()
}

// maybeCorrupt occasionally corrupts a byte on disk.
func (x *interleaver) maybeCorrupt() {
	files := x.folder.listFiles()
	if !x.injectCorruption || len(files) == 0 || x.rand.IntN(8) != 0 {
		return
	}
	wasDisabled := x.nestingDisabled
	x.nestingDisabled, x.hasCorruptFile = true, true
	f := files[x.rand.IntN(len(files))]
	in, err := x.fs.Open(f.path())
	if err != nil {
		x.t.Fatalf("corrupt: %v", err)
	}
	if size, _ := in.Size(); size > fileHeaderBytes { // the first extent may not be written yet
		flipBit(x.t, x.fs, f.path(), fileHeaderBytes+x.rand.Int64N(size-fileHeaderBytes))
	}
	x.nestingDisabled = wasDisabled
}

func (x *interleaver) checkErr(err error) {
	failed := x.injectErrors && (errors.Is(err, errInjected) || errors.Is(err, errSyncFailed))
	if err != nil && !failed && !(x.hasCorruptFile && errors.Is(err, ErrDamaged)) {
		x.t.Fatalf("%v", err)
	}
}

func (x *interleaver) asWriter(f func()) {
	if !x.writerActive {
		x.writerActive = true
		f()
		x.writerActive = false
	}
}

func (x *interleaver) asReader(f func()) {
	if !x.readerActive {
		x.readerActive = true
		f()
		x.readerActive = false
	}
}

func (x *interleaver) captureView() {
	x.views = append(x.views, capturedView{x.View(), x.expected.clone()})
}

// saveAndRestore saves and restores a random view. It may continue with the restored store.
func (x *interleaver) saveAndRestore() {
	if !x.nestingDisabled && x.rand.IntN(2) == 0 {
		x.captureView()
	}
	if len(x.views) == 0 {
		return
	}
	i := x.rand.IntN(len(x.views))
	captured := x.views[i]
	x.views = append(x.views[:i:i], x.views[i+1:]...)
	defer captured.view.Release()
	if err := captured.view.Save(); err != nil {
		x.checkErr(err)
		return
	}
	if x.shouldInterleave(2) {
		x.nest(x.randomOp)
	}
	wasDisabled := x.nestingDisabled
	x.nestingDisabled = true
	linked := linkFiles(x.t, x.fs, captured.view)
	x.nestingDisabled = wasDisabled
	s, err := x.folder.Restore(x.newOwner(), captured.view.AppendTo(nil), linked)
	if err != nil {
		x.checkErr(err)
		return
	}
	if x.rand.IntN(2) == 0 {
		x.Close()
		s.reuseAllBlocks()
		x.Store, x.expected = s, captured.expected.clone()
		return
	}
	x.nestingDisabled = true
	restored := &interleaver{fixture: &fixture{Store: s, fake: x.fake, pager: x.pager, folder: x.folder}, t: x.t, fs: x.fs, expected: captured.expected, hasCorruptFile: x.hasCorruptFile}
	restored.checkLive()
	if !x.readerActive {
		restored.checkBodies()
	}
	s.Close()
	x.nestingDisabled = wasDisabled
}

// bodySizes are the sizes of bodies. The last three are used rarely.
var bodySizes = [...]int{0, 1, 30, 30, 200, 200, 1000, 3000, bigBodyBytes - 1, bigBodyBytes, 3 * ioBytesMax}

// seqGaps are the occasional gaps between sequence numbers.
var seqGaps = [...]uint64{2, 3, 63, 64, 65, 500, chunkSlots - 1, chunkSlots, chunkSlots + 1, 1 << 40}

func (x *interleaver) putRun(q uint64) {
	n, sizes := 1+x.rand.IntN(60), bodySizes[:len(bodySizes)-3]
	switch x.rand.IntN(12) {
	case 0:
		n, sizes = 2, bodySizes[:]
	case 1:
		n, sizes = 1+x.rand.IntN(80), bodySizes[len(bodySizes)-3:len(bodySizes)-1]
	case 2:
		n, sizes = 1200, bodySizes[:2]
	}
	attrMask := uint8(-x.rand.IntN(2))
	for range n {
		seq := x.lastSeq[q] + 1
		if x.rand.IntN(30) == 0 {
			seq += seqGaps[x.rand.IntN(len(seqGaps))] - 1
		}
		if seq > 1<<61 {
			return
		}
		r := Record{
			Flags: uint8(seq) & attrMask, Priority: uint8(seq) & attrMask, ExpiryMs: int64(seq%3) / 2,
			Body: testBody(q, seq, sizes[x.rand.IntN(len(sizes))]),
		}
		x.Put(q, seq, r.Flags, r.Priority, r.ExpiryMs, r.Body)
		x.expected.put(q, seq, r)
		x.lastSeq[q] = seq
	}
}

// randomSeq returns a sequence number at or near a live message.
func (x *interleaver) randomSeq(q uint64) uint64 {
	qu := x.queues[q]
	if qu == nil || len(qu.chunks) == 0 {
		return x.lastSeq[q]
	}
	c := qu.chunks[x.rand.IntN(len(qu.chunks))]
	return c.first + x.rand.Uint64N(uint64(c.slots)+1)
}

func (x *interleaver) dropRun(q uint64) {
	first := x.randomSeq(q)
	switch x.rand.IntN(8) {
	case 0:
		first = 0
	case 1:
		first = x.lastSeq[q]
	}
	last := first + [...]uint64{0, 0, 1, 5, 60, 900, 5000, 1 << 60}[x.rand.IntN(8)]
	x.drop(q, first, last)
}

func (x *interleaver) drop(q, first, last uint64) {
	x.Drop(q, first, last)
	for seq := range x.expected[q] {
		if seq >= first && seq <= last {
			delete(x.expected[q], seq)
		}
	}
}

// checkLive compares the in-memory state with the model.
func (x *interleaver) checkLive() {
	x.checkAttrs(x.t, x.expected)
	count := 0
	for _, msgs := range x.expected {
		count += len(msgs)
	}
	x.Live(func(q, first, last uint64) bool {
		for seq := first; seq <= last; seq++ {
			if _, ok := x.expected[q][seq]; !ok {
				x.t.Fatalf("message %d of queue %d is still live", seq, q)
			}
			count--
		}
		return true
	})
	if count != 0 {
		x.t.Fatalf("%d messages are not live", count)
	}
}

// checkBodies reads all messages and compares them with the model.
func (x *interleaver) checkBodies() {
	if !x.hasCorruptFile {
		x.checkScan(x.t, x.expected)
	}
	for q, msgs := range x.expected {
		bytesOfQueue := int64(0)
		for seq, want := range msgs {
			got, ok := x.fetch(q, seq)
			if !ok && x.fake.damaged != nil && x.hasCorruptFile {
				continue
			}
			if ms, known := x.Expiry(q, seq); !ok || !bytes.Equal(got.Body, want.Body) || !known || ms != want.ExpiryMs {
				x.t.Fatalf("queue %d seq %d: missing or different (found = %v): %v", q, seq, ok, x.fake.damaged)
			}
			bytesOfQueue += int64(len(want.Body))
		}
		if got := x.Bytes(q); got != bytesOfQueue && !x.hasCorruptFile {
			x.t.Fatalf("queue %d: %d bytes, want %d", q, got, bytesOfQueue)
		}
	}
}

func TestInterleavedOperationsMatchModel(t *testing.T) {
	maxSteps := 40
	if !longtest.Enabled() {
		maxSteps = 10
	}
	rapid.Check(t, func(t *rapid.T) {
		x := newInterleaver(t)
		x.injectErrors, x.injectCorruption = rapid.Bool().Draw(t, "failing"), rapid.Bool().Draw(t, "corrupting")
		for range rapid.IntRange(1, maxSteps).Draw(t, "steps") {
			x.nest(x.randomOp)
		}
		x.nestingDisabled = true
		for len(x.views) > 0 {
			x.saveAndRestore()
		}
		x.checkLive()
		x.checkBodies()
		for x.pager.readNext() {
		}
		x.checkMemory(t)
		x.checkEmptied(t, x.fs, x.lastSeq)
	})
}
