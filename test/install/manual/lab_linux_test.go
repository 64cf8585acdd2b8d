package manual

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/internal/doctest"
	"warren/internal/testwait"
	"warren/test/harness"
)

// workstation is the machine in every lab that has the binary but no service.
const workstation = "workstation"

var (
	iniPathPattern      = regexp.MustCompile(`^# (/\S+)\n`)
	cronSchedulePattern = regexp.MustCompile(`(?m)^(\S+ +){5}`)
)

// lab is an isolated network of machines. A recipe (a test scenario) runs the manual's commands on them.
type lab struct {
	t      *testing.T
	manual *manual

	machines    sync.Map          // by name
	switchPorts map[string]string // by machine name
}

func newLab(t *testing.T, manual *manual) *lab {
	l := &lab{t: t, manual: manual, switchPorts: map[string]string{}}
	l.boot(workstation)
	l.sh(workstation, `ln -s /run/package/warren /usr/bin/warren
		ip link add switch address 02:00:00:00:00:ff type bridge
		ip address add 10.0.0.100/24 dev switch
		ip link set switch up`)
	return l
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) machineByName(name string) *machine {
	found, _ := l.machines.Load(name)
	m, _ := found.(*machine)
	return m
}

func (l *lab) boot(name string) *machine {
	l.t.Helper()
	m, err := boot(name, l.t.TempDir(), harness.Binary(l.t), doctest.Root(l.t))
	l.must(err)
	l.machines.Store(name, m)
	l.t.Cleanup(func() {
		if l.t.Failed() && l.machineByName(name) == m && name != workstation {
			log, _ := m.run("tail -n 25 "+journalFile, nil)
			l.t.Logf("log of %s:\n%s", name, log)
		}
		m.powerOff()
	})
	l.must(m.startAgent(l.machineByName))
	return m
}

// addMachine boots nodeN and connects it to the network. Its home directory contains the package file.
func (l *lab) addMachine(name string) {
	l.t.Helper()
	m, n := l.boot(name), strings.TrimPrefix(name, "node")
	l.switchPorts[name] = fmt.Sprintf("to%d", m.initProcess.Process.Pid)
	l.ip("link", "add", l.switchPorts[name], "up", "master", "switch", "type", "veth",
		"peer", "name", "eth0", "address", "02:00:00:00:00:0"+n, "netns", fmt.Sprint(m.initProcess.Process.Pid))
	l.sh(name, "ip address add 10.0.0."+n+"/24 dev eth0; ip link set eth0 up; touch warren_1.0_amd64.deb")
}

// install adds machines and installs the package, which starts a cluster of one on each.
func (l *lab) install(names ...string) {
	l.t.Helper()
	for _, name := range names {
		l.addMachine(name)
	}
	l.section("start/install.md#debian-ubuntu-fedora-and-rhel").run(names...).run(names...)
}

// destroy disconnects machines and destroys them with their disks.
func (l *lab) destroy(names ...string) {
	l.t.Helper()
	for _, name := range names {
		l.ip("link", "set", l.switchPorts[name], "down", "nomaster")
	}
	for _, name := range names {
		l.machineByName(name).powerOff()
		l.machines.Delete(name)
	}
}

// ip configures the switch.
func (l *lab) ip(args ...string) {
	l.t.Helper()
	l.must(l.machineByName(workstation).inNetwork(func() error {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}))
}

// sh runs a script that is not taken from the manual: either a check, or a step that the manual describes
// only in prose.
func (l *lab) sh(name, script string) string {
	l.t.Helper()
	out, err := l.machineByName(name).run(script, nil)
	l.must(err)
	return out
}

// copy copies a file or directory between machines. As with scp, root owns the copy.
func (l *lab) copy(path, from, to string) {
	l.t.Helper()
	l.sh(from, fmt.Sprintf("tar -cP %s | ssh %s tar -xP --no-same-owner", path, to))
}

// eventually waits until check succeeds.
func (l *lab) eventually(check func() error) {
	l.t.Helper()
	var err error
	poller := testwait.Poller{Interval: 200 * time.Millisecond, Timeout: waitTimeout}
	if !poller.Poll(func() bool { err = check(); return err == nil }) {
		l.t.Fatalf("after %v: %v", waitTimeout, err)
	}
}

// script returns the shell commands that apply a code block of the manual.
func (b block) script() (string, error) {
	switch b.language {
	case "ini":
		file := iniPathPattern.FindStringSubmatch(b.text)
		if file == nil {
			return "", fmt.Errorf("%s: the first line must be a comment with the file's path", b)
		}
		return fmt.Sprintf("cat >>%s <<'END'\n%sEND", file[1], b.text), nil
	case "crontab":
		return cronSchedulePattern.ReplaceAllString(b.text, ""), nil
	}
	return b.text, nil
}

// sectionRunner runs the blocks of a manual section in order.
type sectionRunner struct {
	lab    *lab
	name   string
	blocks []block // remaining blocks
	output string  // of the last block, on its first machine
}

// section returns a runner for a section, such as "operate/backup.md#take-a-backup".
func (l *lab) section(name string) *sectionRunner {
	return &sectionRunner{lab: l, name: name, blocks: l.manual.section(name)}
}

// skip passes over a block that does not apply here.
func (r *sectionRunner) skip() *sectionRunner {
	r.lab.t.Helper()
	r.next()
	return r
}

// peek returns the text of the next block, for a step that adapts it to other machines.
func (r *sectionRunner) peek() string {
	r.lab.t.Helper()
	ahead := *r
	return ahead.next().text
}

func (r *sectionRunner) next() block {
	r.lab.t.Helper()
	if len(r.blocks) == 0 {
		r.lab.t.Fatalf("docs/%s does not exist, or has fewer blocks than this recipe expects", r.name)
	}
	b := r.blocks[0]
	r.blocks = r.blocks[1:]
	return b
}

// run runs the next block on these machines at the same time.
func (r *sectionRunner) run(names ...string) *sectionRunner {
	r.lab.t.Helper()
	r.lab.must(r.try(r.next(), names))
	return r
}

// runUntilAccepted repeats the next block until it succeeds, for a command that may be refused for a while.
func (r *sectionRunner) runUntilAccepted(name string) {
	r.lab.t.Helper()
	b := r.next()
	r.lab.eventually(func() error { return r.try(b, []string{name}) })
}

func (r *sectionRunner) try(b block, names []string) error {
	r.lab.t.Helper()
	script, err := b.script()
	if err != nil {
		return err
	}
	outputs, errs := make([]string, len(names)), make([]error, len(names))
	var running sync.WaitGroup
	for i, name := range names {
		running.Go(func() { outputs[i], errs[i] = r.lab.machineByName(name).run(script, nil) })
	}
	running.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%s: %w", b, err)
	}
	r.lab.manual.used.Store(b, true)
	r.output = outputs[0]
	r.lab.t.Logf("%s on %s", b, strings.Join(names, ", "))
	return nil
}

func (r *sectionRunner) runInTurn(names ...string) *sectionRunner {
	r.lab.t.Helper()
	blocks := r.blocks
	for _, name := range names {
		r.blocks = blocks
		r.run(name)
	}
	return r
}

// wantOutput asserts that the last block's output matches regular expressions.
func (r *sectionRunner) wantOutput(patterns ...string) *sectionRunner {
	r.lab.t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(r.output) {
			r.lab.t.Fatalf("docs/%s: the output does not match %s:\n%s", r.name, pattern, r.output)
		}
	}
	return r
}
