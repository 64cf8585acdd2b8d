package search

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// outputMax limits the bytes of output that are kept for a crash or a hang.
const outputMax = 4 << 20

// wallClockFactor limits a job's wall-clock time, as a multiple of its CPU time limit. The pool kills a worker
// that exceeds it.
const wallClockFactor = 10

// Pool runs each job in a new copy of the test binary, with one CPU. No job can therefore affect a later one.
type Pool struct {
	binary string // empty for this one
	args   []string
	tick   time.Duration // the watchdog interval of the workers
	slots  chan struct{} // one for each worker that runs
}

// NewPool returns a pool that runs the given number of workers at a time. The arguments select a test
// that calls Serve. Workers add their coverage counters to those of this process.
func NewPool(workers int, args ...string) *Pool {
	p := &Pool{args: slices.Clone(args), tick: watchdogTick, slots: make(chan struct{}, max(1, workers))}
	if f := flag.Lookup("test.gocoverdir"); f != nil && f.Value.String() != "" {
		p.args = append(p.args, "-test.gocoverdir="+f.Value.String())
	}
	return p
}

// NewPoolOf is like NewPool, for the test binary at an absolute path.
func NewPoolOf(binary string, workers int, args ...string) *Pool {
	p := NewPool(workers, args...)
	p.binary = binary
	return p
}

// Run waits for a free slot and runs a job, with additional environment variables. It is safe for concurrent use.
func (p *Pool) Run(job []byte, environment ...string) Result {
	p.slots <- struct{}{}
	defer func() { <-p.slots }()
	result, err := p.runWorker(job, environment)
	if err != nil {
		result.Add(Crash, "cannot start a worker: "+err.Error())
	}
	return result
}

func (p *Pool) runWorker(job []byte, environment []string) (Result, error) {
	self, err := os.Executable()
	if err != nil {
		return Result{}, err
	}
	dir, err := makeWorkerDir()
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)

	// The worker's own watchdog fires first, unless its runtime is also stuck.
	limit := wallClockFactor * p.tick * time.Duration(jobTicks*slowdown())
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var output outputBuffer
	cmd := exec.CommandContext(ctx, cmp.Or(p.binary, self), p.args...)
	cmd.Dir = dir
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(job), &output, &output
	cmd.Env = slices.Concat(os.Environ(), environment, []string{
		workerEnv + "=" + p.tick.String(),
		"GOMAXPROCS=1",
		"GORACE=halt_on_error=1 atexit_sleep_ms=0 " + os.Getenv("GORACE"),
		"TMPDIR=.", // the paths of a job's files are the same in every run
		"TZ=UTC",
	})
	if err := cmd.Start(); err != nil {
		return Result{}, err
	}
	exit := cmd.Wait()
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	result, err := readResult(dir)
	if err == nil {
		result.CPU = cpu
		return result, nil
	}
	result = Result{Log: output.text.String(), CPU: cpu}
	if ctx.Err() != nil {
		result.Add(Hang, fmt.Sprintf("the worker was killed after %v", limit))
	} else {
		result.Add(Crash, cmp.Or(crashReport(result.Log), fmt.Sprintf("the worker ended (%v)\n%s", exit, truncate(result.Log))))
	}
	return result, nil
}

// makeWorkerDir prefers memory, because syncs to a disk take real time.
func makeWorkerDir() (string, error) {
	dir, err := os.MkdirTemp("/dev/shm", "warren-search-")
	if err != nil {
		return os.MkdirTemp("", "warren-search-")
	}
	return dir, nil
}

func readResult(dir string) (result Result, err error) {
	encoded, err := os.ReadFile(filepath.Join(dir, resultFile))
	if err != nil {
		return result, err
	}
	err = gob.NewDecoder(bytes.NewReader(encoded)).Decode(&result)
	return result, err
}

// crashReport returns the beginning of the runtime's report in a worker's output, or "".
func crashReport(log string) string {
	at := regexp.MustCompile(`(?m)^(panic: |fatal error: |WARNING: DATA RACE)`).FindStringIndex(log)
	if at == nil {
		return ""
	}
	return truncate(log[at[0]:])
}

// outputBuffer keeps the beginning of a worker's output.
type outputBuffer struct{ text strings.Builder }

func (o *outputBuffer) Write(b []byte) (int, error) {
	o.text.Write(b[:min(len(b), outputMax-o.text.Len())])
	return len(b), nil
}
