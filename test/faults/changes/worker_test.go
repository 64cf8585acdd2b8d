package changes

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"warren/test/harness"
)

func python() string { return cmp.Or(os.Getenv("PYTHON"), "python3") }

// subscription is an element of the plan of worker.py.
type subscription struct {
	Name      string         `json:"name"`
	Durable   bool           `json:"durable"`
	Arguments map[string]any `json:"arguments"`
	Consume   map[string]any `json:"consume"`
}

// worker is a running worker.py.
type worker struct {
	cmd     *exec.Cmd
	node    int
	isReady atomic.Bool
	// nodeWasKilled excuses the loss of its connection.
	nodeWasKilled bool

	ended chan struct{}
	last  string // why it has ended by itself, valid once ended is closed
}

func startWorker(t *testing.T, c *harness.Cluster, node int, plan []subscription, onArrival func(queue string, number int)) *worker {
	t.Helper()
	text, err := json.Marshal(plan)
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), python(), "-B", "-W", "ignore", "worker.py", c.Node(node).URL()+"%2F", string(text))
	cmd.Stderr = t.Output()
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	w := &worker{cmd: cmd, node: node, ended: make(chan struct{})}
	go func() {
		defer close(w.ended)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			w.readLine(lines.Text(), onArrival)
		}
		_ = cmd.Wait() // the test kills it
		if cmd.ProcessState.ExitCode() > 0 {
			w.last = "crashed"
		}
	}()
	t.Cleanup(w.kill)
	return w
}

func (w *worker) readLine(line string, onArrival func(queue string, number int)) {
	var queue string
	var number int
	if _, err := fmt.Sscanf(line, "got %s %d", &queue, &number); err == nil {
		onArrival(queue, number)
	} else if line == "ready" {
		w.isReady.Store(true)
	} else {
		w.last = line
	}
}

func (w *worker) hasEnded() bool {
	select {
	case <-w.ended:
		return true
	default:
		return false
	}
}

// kill returns when all of the worker's output has been read.
func (w *worker) kill() {
	_ = w.cmd.Process.Kill() // it may have ended
	<-w.ended
}

// fault returns why an ended worker should not have ended, or "".
func (w *worker) fault() string {
	if w.nodeWasKilled && strings.HasPrefix(w.last, "lost ") {
		return ""
	}
	return w.last
}
