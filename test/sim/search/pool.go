package search

import (
	"cmp"
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// outputMax limits the bytes of output that are kept for a crash or a hang.
const outputMax = 4 << 20

// wallClockFactor limits a job's wall-clock time, as a multiple of its CPU time limit. The pool kills a worker
// that exceeds it.
const wallClockFactor = 10

// Pool runs jobs in copies of the test binary, each with one CPU.
type Pool struct {
	args  []string
	tick  time.Duration // the watchdog interval of the workers
	slots chan *worker  // nil for a worker that has not been started
}

// NewPool returns a pool with the given number of workers, which start on demand. The arguments select a test
// that calls Serve. Workers add their coverage counters to those of this process.
func NewPool(workers int, args ...string) *Pool {
	p := &Pool{args: slices.Clone(args), tick: watchdogTick, slots: make(chan *worker, max(1, workers))}
	if f := flag.Lookup("test.gocoverdir"); f != nil && f.Value.String() != "" {
		p.args = append(p.args, "-test.gocoverdir="+f.Value.String())
	}
	for range cap(p.slots) {
		p.slots <- nil
	}
	return p
}

// Run waits for a free worker and runs a job on it. It is safe for concurrent use.
func (p *Pool) Run(job []byte) Result {
	w := <-p.slots
	defer func() { p.slots <- w }()
	if w == nil {
		var err error
		if w, err = p.start(); err != nil {
			return Result{Violations: []Violation{{Crash, "cannot start a worker: " + err.Error()}}}
		}
	}
	// The worker's own watchdog fires first, unless its runtime is also stuck.
	r := w.run(job, wallClockFactor*p.tick*time.Duration(jobTicks*slowdown()))
	if r.Last {
		w.close()
		w = nil
	}
	return r.Result
}

// Close waits for the running jobs and ends the workers.
func (p *Pool) Close() {
	for range cap(p.slots) {
		if w := <-p.slots; w != nil {
			w.close()
		}
	}
	for range cap(p.slots) {
		p.slots <- nil
	}
}

// worker is the pool's side of a worker process.
type worker struct {
	cmd       *exec.Cmd
	dir       string // its TMPDIR, so that a crash leaves no files
	pipes     []*os.File
	jobs      *gob.Encoder
	responses *gob.Decoder
	output    outputBuffer
}

func (p *Pool) start() (_ *worker, err error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	w := &worker{cmd: exec.Command(binary, p.args...)}
	if w.dir, err = os.MkdirTemp("/dev/shm", "warren-search-"); err != nil {
		if w.dir, err = os.MkdirTemp("", "warren-search-"); err != nil {
			return nil, err
		}
	}
	jobsIn, jobsOut, jobsErr := os.Pipe()
	responsesIn, responsesOut, responsesErr := os.Pipe()
	defer jobsIn.Close()
	defer responsesOut.Close()
	w.pipes, w.jobs, w.responses = []*os.File{jobsOut, responsesIn}, gob.NewEncoder(jobsOut), gob.NewDecoder(responsesIn)
	w.cmd.ExtraFiles = []*os.File{jobsIn, responsesOut}
	w.cmd.Stdout, w.cmd.Stderr = &w.output, &w.output
	w.cmd.Env = append(os.Environ(), workerEnv+"="+p.tick.String(), "GOMAXPROCS=1", "TMPDIR="+w.dir,
		"GORACE=halt_on_error=1 atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	if err = errors.Join(jobsErr, responsesErr); err == nil {
		err = w.cmd.Start()
	}
	if err != nil {
		w.close()
		return nil, err
	}
	return w, nil
}

func (w *worker) run(job []byte, limit time.Duration) (r response) {
	w.output.take()
	killTimer := time.AfterFunc(limit, func() { _ = w.cmd.Process.Kill() }) // it may have ended already
	defer killTimer.Stop()
	if w.jobs.Encode(job) == nil && w.responses.Decode(&r) == nil {
		return r
	}
	exit := w.cmd.Wait()
	log := w.output.take()
	v := Violation{Crash, cmp.Or(crashReport(log), fmt.Sprintf("the worker ended (%v)\n%s", exit, truncate(log)))}
	if !killTimer.Stop() {
		v = Violation{Hang, fmt.Sprintf("the worker was killed after %v", limit)}
	}
	return response{Result{Violations: []Violation{v}, Log: log}, true}
}

// crashReport returns the beginning of the runtime's report in a worker's output, or "".
func crashReport(log string) string {
	at := regexp.MustCompile(`(?m)^(panic: |fatal error: |WARNING: DATA RACE)`).FindStringIndex(log)
	if at == nil {
		return ""
	}
	return truncate(log[at[0]:])
}

func (w *worker) close() {
	for _, pipe := range w.pipes {
		pipe.Close()
	}
	_ = w.cmd.Wait() // run has reported the failures of jobs
	os.RemoveAll(w.dir)
}

// outputBuffer keeps the beginning of a worker's output.
type outputBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *outputBuffer) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text.Write(b[:min(len(b), outputMax-o.text.Len())])
	return len(b), nil
}

func (o *outputBuffer) take() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer o.text.Reset()
	return o.text.String()
}
