package upgrade

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/test/harness"
)

// A migrationStep is a system call of a node: the nth that matches a pattern, in the words of strace.
type migrationStep struct {
	pattern    string
	nth        int
	afterRaise bool // count only once the node's metadata log has the entry that raises the level
}

const metadataLogSync = `sync\(.*/00000000/log\.bolt>` // an append has two

func TestKillDuringMigration(t *testing.T) {
	requireStrace(t)
	for name, step := range map[string]migrationStep{
		"the check for older members": {pattern: `connect\(`, nth: 1},
		"the level file is written":   {pattern: `sync\(.*/feature_level\.tmp>`, nth: 1},
		"the level file is in place":  {pattern: `rename.*/feature_level"`, nth: 1},
		"the raise is half written":   {pattern: metadataLogSync, nth: 1, afterRaise: true},
		"one log has the raise":       {pattern: metadataLogSync, nth: 2, afterRaise: true},
		"a queue group writes":        {pattern: `sync\(.*\.wal>`, nth: 1, afterRaise: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startTracedMigration(t, fixturePath(olderRelease, killedClusterFixture), step, killAll)
			harness.Await(t, "a node takes the step", m.hasKilled, nil)
			m.restartAndCheck()
		})
	}
}

// A group writes a snapshot in the newest version once its log has grown enough.
func TestLongKillDuringFirstSnapshot(t *testing.T) {
	requireStrace(t)
	for name, pattern := range map[string]string{
		"written":  `sync\(.*/state\.bin>`,
		"in place": `rename.*/snapshots/`,
	} {
		t.Run(name, func(t *testing.T) {
			step := migrationStep{pattern: pattern, nth: 1, afterRaise: true}
			m := startTracedMigration(t, fixturePath("88c2523", stoppedClusterFixture), step, killAll)
			harness.Await(t, "the migration has ended", m.hasEnded, nil)

			ch := connect(t, m.Node(1).URL())
			if _, err := ch.QueueDeclare("padding", true, false, false, false, amqp091.Table{"x-max-length": int32(1)}); err != nil {
				t.Fatal(err)
			}
			padding := amqp091.Publishing{Body: make([]byte, 4<<20)}
			harness.Await(t, "a node takes the step", func() bool {
				_ = publishConfirmed(ch, "", "padding", padding) // it fails after the kill
				return m.hasKilled()
			}, nil)
			m.restartAndCheck()
		})
	}
}

// TestLongKillAtEachWrite kills after the first sync or rename of any node, then after the second, and so on.
func TestLongKillAtEachWrite(t *testing.T) {
	const writesMax = 200 // far more than a migration has; it ends the loop if -run omits subtests
	requireStrace(t)
	for name, run := range map[string]struct {
		archive string
		victims victims
	}{
		"all nodes": {fixturePath("88c2523", killedClusterFixture), killAll},
		"one node":  {fixturePath("047a5a0", heldClusterFixture), killOne},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hasEnded := false
			for nth := 1; nth <= writesMax && !hasEnded && !t.Failed(); nth++ {
				t.Run(fmt.Sprint(nth), func(t *testing.T) {
					m := startTracedMigration(t, run.archive, migrationStep{pattern: `sync\(|rename`, nth: nth}, run.victims)
					harness.Await(t, "the step, or the end of the migration", func() bool { return m.hasKilled() || m.hasEnded() }, nil)
					hasEnded = !m.hasKilled()
					m.restartAndCheck()
				})
			}
		})
	}
}

func requireStrace(t *testing.T) {
	harness.Binary(t) // skips unless long tests are enabled
	if err := exec.Command("strace", "-f", "--seccomp-bpf", "-o", os.DevNull, "true").Run(); err != nil {
		t.Skipf("strace does not work here: %v", err)
	}
}

// tracedNodeScript runs a node under strace. With -D, the harness's child is the node itself. A thread waits for
// 10 ms after each reported call, which lets the kill arrive before its next one.
const tracedNodeScript = `#!/bin/sh
calls=connect,fsync,fdatasync,renameat,renameat2
exec strace -D -f --seccomp-bpf -y -e signal=none -e trace=$calls -e inject=$calls:delay_exit=10000 -o '%s' '%s' "$@"
`

type victims int

const (
	killAll victims = iota
	killOne         // the node that took the step; the others finish the migration
)

// tracedMigration watches the system calls of three nodes on old data, and kills as soon as one takes a step.
type tracedMigration struct {
	openedFixture
	t        *testing.T
	step     migrationStep
	victims  victims
	newLevel int

	mu       sync.Mutex
	pids     map[int]int // by node
	killed   []int
	disarmed bool
}

func startTracedMigration(t *testing.T, archive string, step migrationStep, victims victims) *tracedMigration {
	m := &tracedMigration{openedFixture: unpackCluster(t, archive), t: t, step: step, victims: victims, newLevel: workingTreeLevel(t), pids: map[int]int{}}
	t.Cleanup(func() { m.disarm() })

	// The first node may take its step before the last has started.
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, i := range allNodes {
		m.startTraced(i)
	}
	return m
}

func (m *tracedMigration) startTraced(node int) {
	dir := m.t.TempDir()
	pipe, script := filepath.Join(dir, "trace"), filepath.Join(dir, "warren")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		m.t.Fatal(err)
	}
	trace, err := os.OpenFile(pipe, os.O_RDWR, 0) // with O_RDONLY it would wait for strace
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { trace.Close() })
	go m.watch(node, bufio.NewScanner(trace))

	n := m.Node(node)
	writeScript(m.t, script, fmt.Sprintf(tracedNodeScript, pipe, n.Exe()))
	n.SetExe(script)
	n.Start()
	n.AllowExit()
	n.SetExe(harness.Binary(m.t))
	m.pids[node] = n.PID()
}

// writeScript keeps other tests from forking meanwhile. Their child would hold the file open, so it could not be run.
func writeScript(t *testing.T, path, text string) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func (m *tracedMigration) watch(node int, lines *bufio.Scanner) {
	pattern := regexp.MustCompile(m.step.pattern)
	isCounting, matches := !m.step.afterRaise, 0
	for lines.Scan() {
		if !pattern.Match(lines.Bytes()) {
			continue
		}
		if isCounting = isCounting || m.hasRaise(node); !isCounting {
			continue
		}
		if matches++; matches == m.step.nth {
			m.kill(node)
		}
	}
}

// hasRaise reports whether the file of a node's metadata log has the setting of the new level.
func (m *tracedMigration) hasRaise(node int) bool {
	setting := fields.AppendString(fields.AppendString(nil, meta.LevelSetting), strconv.Itoa(m.newLevel))
	log, _ := os.ReadFile(filepath.Join(m.Node(node).Dir(), "groups", "00000000", "log.bolt")) // an error delays the step
	return bytes.Contains(log, setting)
}

func (m *tracedMigration) kill(node int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.disarmed {
		return
	}

	m.disarmed, m.killed = true, []int{node}
	if m.victims == killAll {
		m.killed = append(m.killed, otherNodes(node)...)
	}
	for _, i := range m.killed {
		_ = syscall.Kill(m.pids[i], syscall.SIGKILL) // AwaitExit fails if the node survives
	}
}

func (m *tracedMigration) hasKilled() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.killed != nil
}

func (m *tracedMigration) hasEnded() bool {
	return !slices.ContainsFunc(allNodes, func(i int) bool { return !isReady(m.Cluster, i) })
}

// disarm prevents a later kill, and returns the nodes that were killed.
func (m *tracedMigration) disarm() []int {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disarmed = true
	return m.killed
}

// restartAndCheck starts the killed nodes again, after any others have migrated without them, and checks the contents.
func (m *tracedMigration) restartAndCheck() {
	killed := m.disarm()
	for _, i := range killed {
		m.Node(i).AwaitExit()
	}
	awaitLevel(m.t, m.Cluster, m.newLevel)

	m.start(killed...)
	m.check(m.t, cmp.Or(m.expected.Behind, 1))
}
