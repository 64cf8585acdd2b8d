package manual

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// journalFile is the file on a machine that receives the service's output.
const journalFile = "/run/journal"

// serviceManager stands in for systemd. It runs the unit that is installed on a machine with the unit's user,
// directories and restart policy, but without its sandbox. As with Type=notify, a start waits until the node is ready.
type serviceManager struct {
	machine *machine

	mu      sync.Mutex
	current *process // nil if the service is inactive
	starts  int
}

// process is one run of the service.
type process struct {
	*os.Process
	ready, exited chan struct{}
}

func (s *serviceManager) systemctl(ctx context.Context, out io.Writer, args []string) error {
	wait := !slices.Contains(args, "--no-block")
	words := slices.DeleteFunc(slices.Clone(args), func(a string) bool { return a == "--no-block" || a == "--quiet" })
	switch strings.TrimSuffix(strings.Join(words, " "), ".service") {
	case "daemon-reload", "enable warren", "is-enabled warren":
		return nil
	case "show --property=LoadState,ActiveState warren":
		_, err := io.WriteString(out, s.state())
		return err
	case "start warren":
		return s.start(ctx, wait)
	case "stop warren", "disable --now warren":
		return s.stop(ctx)
	case "restart warren":
		return errors.Join(s.stop(ctx), s.start(ctx, wait))
	case "reload warren":
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.current == nil {
			return errors.New("warren.service is not active")
		}
		return s.current.Signal(syscall.SIGHUP)
	}
	return fmt.Errorf("no stand-in for systemctl %s", strings.Join(args, " "))
}

func (s *serviceManager) state() string {
	if _, err := s.unit(); err != nil {
		return "LoadState=not-found\nActiveState=inactive\n"
	}
	if s.process() == nil {
		return "LoadState=loaded\nActiveState=inactive\n"
	}
	return "LoadState=loaded\nActiveState=active\n"
}

func (s *serviceManager) start(ctx context.Context, wait bool) (err error) {
	s.mu.Lock()
	if s.current == nil {
		s.current, err = s.launch()
	}
	p := s.current
	s.mu.Unlock()
	if err != nil || !wait {
		return err
	}
	select {
	case <-p.ready:
		return nil
	case <-p.exited:
		return errors.New("warren.service exited before it was ready")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *serviceManager) stop(ctx context.Context) error {
	s.mu.Lock()
	p := s.current
	s.current = nil
	s.mu.Unlock()
	if p == nil {
		return nil
	}
	_ = p.Signal(syscall.SIGTERM) // fails if the process has exited
	select {
	case <-p.exited:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// disableRestarts is called when the machine is powered off.
func (s *serviceManager) disableRestarts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = nil
}

// process returns the process that is running or waiting to be restarted, or nil.
func (s *serviceManager) process() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// unit reads the settings of the installed unit.
func (s *serviceManager) unit() (map[string]string, error) {
	var text []byte
	err := s.machine.inAllNamespaces(func() (err error) {
		if text, err = os.ReadFile("/etc/systemd/system/warren.service"); err != nil {
			text, err = os.ReadFile("/usr/lib/systemd/system/warren.service")
		}
		return err
	})
	unit := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[key] = value
	}
	return unit, err
}

// launch starts a process. The caller holds s.mu.
func (s *serviceManager) launch() (*process, error) {
	unit, err := s.unit()
	if err != nil {
		return nil, err
	}
	cmd := shellCommand(context.Background(), os.Expand(`exec >>`+journalFile+` 2>&1
		install -d -o $User -g $Group -m $StateDirectoryMode /var/lib/$StateDirectory
		install -d -o $User -g $Group -m $LogsDirectoryMode /var/log/$LogsDirectory
		cd $WorkingDirectory
		umask $UMask
		exec setpriv --reuid $User --regid $Group --init-groups $ExecStart`, func(key string) string { return unit[key] }))
	s.starts++
	address := fmt.Sprintf("@notify%d", s.starts)
	cmd.Env = []string{searchPath, "NOTIFY_SOCKET=" + address, unit["Environment"]}
	var notifications net.PacketConn
	err = s.machine.inAllNamespaces(func() (err error) {
		if notifications, err = net.ListenPacket("unixgram", address); err != nil {
			return err
		}
		if err = cmd.Start(); err != nil {
			notifications.Close()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	p := &process{Process: cmd.Process, ready: make(chan struct{}), exited: make(chan struct{})}
	go p.awaitReady(notifications)
	go func() {
		_ = cmd.Wait() // the exit code is in ProcessState
		notifications.Close()
		close(p.exited)
		s.afterExit(p, cmd.ProcessState.ExitCode(), unit)
	}()
	return p, nil
}

func (p *process) awaitReady(notifications net.PacketConn) {
	buf := make([]byte, 256)
	for {
		n, _, err := notifications.ReadFrom(buf)
		if err != nil {
			return
		}
		if string(buf[:n]) == "READY=1" {
			close(p.ready)
			return
		}
	}
}

// afterExit applies Restart=on-failure.
func (s *serviceManager) afterExit(p *process, code int, unit map[string]string) {
	restart := code != 0
	if restart {
		seconds, _ := strconv.Atoi(unit["RestartSec"])
		<-time.After(time.Duration(seconds) * time.Second)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != p {
		return
	}
	s.current = nil
	if restart {
		s.current, _ = s.launch() // nil after an error, so the service is inactive
	}
}
