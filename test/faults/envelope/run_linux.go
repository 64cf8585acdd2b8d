package envelope

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	pollPeriod  = 50 * time.Millisecond
	retryPeriod = 250 * time.Millisecond
)

// Violation describes the first failed check of a run.
type Violation struct{ Kind, Detail string }

// Result is the outcome of a run.
type Result struct {
	Violation  *Violation
	CPU        time.Duration // of all nodes, after their start
	PeakMemory int64         // of any node
}

// gate is a one-time signal that clients can wait for.
type gate struct {
	opened atomic.Bool
	done   chan struct{}
}

func newGate() *gate { return &gate{done: make(chan struct{})} }

func (g *gate) open() {
	if !g.opened.Swap(true) {
		close(g.done)
	}
}

func (g *gate) isOpen() bool { return g.opened.Load() }

// wait blocks until the gate is open. It returns false if ctx is done first.
func (g *gate) wait(ctx context.Context) bool {
	select {
	case <-g.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// run is one execution of a load. As the harness's testing.TB, it turns the harness's failures into violations.
type run struct {
	testing.TB
	load      Load
	messages  messageCodec
	tracker   *messageTracker
	dir       string // holds the nodes' data
	reportDir string
	nodes     []*node
	standby   *standbySite // nil if the load has none
	consumers []*consumer
	cleanups  []func()
	startCPU  time.Duration

	exclusiveNames sync.Map // from queueName to the broker's name

	ctx, clientCtx    context.Context
	stop, stopClients context.CancelFunc
	clients, watchers sync.WaitGroup

	publishGate, consumeGate, deleteStarted, deleteDone, drainGate, releaseGate *gate
	// recreating holds publishers back while their queue is missing. Unroutable messages are confirmed so quickly that
	// they would use up the load.
	recreating sync.RWMutex

	sent, publishersLeft, redeliveries atomic.Int64
	receipts, blockNotices             atomic.Int64 // of all publishers
	redeclarations                     atomic.Int64
	mistakes                           atomic.Int64
	progress, clock, cpu               atomic.Int64
	peakMemory                         atomic.Int64
	nodeFailed                         atomic.Bool // if set, clients may get errors
	phase, clientError                 atomic.Pointer[string]
	stallReason                        atomic.Pointer[Violation] // reported if the phase stalls
	violation                          atomic.Pointer[Violation]
}

// Run runs a load on nodes of a binary. After a violation, reportDir has the nodes' logs, metrics and profiles.
func Run(t testing.TB, binary string, l Load, reportDir string) Result {
	r := &run{TB: t, load: l, messages: newMessageCodec(l), tracker: newMessageTracker(l), reportDir: reportDir,
		publishGate: newGate(), consumeGate: newGate(), deleteStarted: newGate(), deleteDone: newGate(), drainGate: newGate(), releaseGate: newGate()}
	r.ctx, r.stop = context.WithCancel(t.Context())
	r.clientCtx, r.stopClients = context.WithCancel(r.ctx)
	r.phase.Store(new("preparing"))

	var wg sync.WaitGroup
	wg.Go(func() { r.execute(binary) }) // Fatal ends this goroutine
	wg.Wait()
	r.finish()

	return Result{Violation: r.violation.Load(), CPU: time.Duration(r.cpu.Load()) - r.startCPU, PeakMemory: r.peakMemory.Load()}
}

func (r *run) execute(binary string) {
	err := os.RemoveAll(r.reportDir)
	if err == nil {
		r.dir, err = os.MkdirTemp("", "warren-load-")
	}
	if err != nil {
		r.Fatal(err)
	}
	r.createNodes(binary)
	for _, p := range r.phases() {
		if r.ctx.Err() != nil {
			return
		}
		r.phase.Store(&p.name)
		r.stallReason.Store(nil)
		r.recordProgress()
		p.run()
	}
}

// finish stops the clients and nodes.
func (r *run) finish() {
	if r.Failed() {
		<-r.ctx.Done() // waits until run.fail has saved the nodes' state
	}
	r.stop()
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
	r.clients.Wait()
	r.watchers.Wait()
	for _, n := range r.allNodes() {
		if log, err := os.ReadFile(filepath.Join(n.Dir(), harness.LogFile)); err == nil && r.Failed() {
			_ = os.WriteFile(filepath.Join(r.reportDir, n.Name()+".log"), log, 0o600)
		}
	}
	_ = os.RemoveAll(r.dir)
}

// fail records the first violation, saves the nodes' state while the clients are still connected, and ends the run.
func (r *run) fail(kind, format string, args ...any) {
	v := &Violation{Kind: kind, Detail: fmt.Sprintf("while %s: %s", *r.phase.Load(), fmt.Sprintf(format, args...))}
	if r.ctx.Err() != nil || !r.violation.CompareAndSwap(nil, v) {
		return
	}
	_ = os.MkdirAll(r.reportDir, 0o750) // the violation is reported even without the files
	var wg sync.WaitGroup
	for _, n := range r.allNodes() {
		wg.Go(func() { n.saveState(r.reportDir) })
	}
	wg.Wait()
	r.stop()
}

func (r *run) recordProgress() { r.progress.Add(1) }

// await polls a condition. It returns false if the run ends first, which happens when the run stops making
// progress.
func (r *run) await(condition func() bool) bool {
	for r.ctx.Err() == nil && !condition() {
		sleep(r.ctx, pollPeriod)
	}
	return r.ctx.Err() == nil
}

// awaitQuiet waits until a counter of the publishers has stood still for blockedQuiet.
func (r *run) awaitQuiet(counter *atomic.Int64) {
	count, changedAt := counter.Load(), r.now()
	r.await(func() bool {
		if n := counter.Load(); n != count {
			count, changedAt = n, r.now()
		}
		return r.now()-changedAt > blockedQuiet
	})
}

// runWithRetry runs a client until it succeeds or the clients are stopped. An error is a violation unless a node has failed.
func (r *run) runWithRetry(name string, runConnection func(context.Context) error) {
	for {
		ctx, cancel := context.WithCancel(r.clientCtx)
		err := runConnection(ctx)
		cancel()
		switch {
		case err == nil || r.clientCtx.Err() != nil:
			return
		case errors.Is(err, errReconnect):
		case errors.As(err, new(corruptionError)):
			r.fail("origin", "%s: %v", name, err)
			return
		case !r.nodeFailed.Load():
			r.fail("service", "%s: %v", name, strings.ReplaceAll(err.Error(), "\n", "; "))
			return
		default:
			r.clientError.Store(new(fmt.Sprintf("%s: %v", name, err)))
			sleep(r.clientCtx, retryPeriod)
		}
	}
}

// sleep pauses for d. It returns false if ctx is done.
func sleep(ctx context.Context, d time.Duration) bool {
	load.Pause(ctx, d)
	return ctx.Err() == nil
}

func (r *run) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *run) Failed() bool { return r.violation.Load() != nil }

// Errorf records a violation. The harness calls it if a node exits unexpectedly.
func (r *run) Errorf(format string, args ...any) { r.fail("crash", format, args...) }

func (r *run) Fatal(args ...any) { r.Fatalf("%s", fmt.Sprint(args...)) }

func (r *run) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}
