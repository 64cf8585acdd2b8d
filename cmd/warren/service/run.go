package service

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"

	host "github.com/kardianos/service"
)

// newManager is what runs services here. args are those of the node, for Install.
func newManager(args []string) (manager, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if program, err = filepath.EvalSymlinks(program); err != nil {
		return nil, err
	}
	if runtime.GOOS == "linux" {
		if _, err := os.Stat("/run/systemd/system"); err != nil {
			return nil, errors.New("this system does not use systemd: configure its service manager to run `warren server`")
		}
		return &systemd{program: program, args: args}, nil
	}
	m, err := host.New(nil, serviceConfig(program, args))
	if err != nil {
		return nil, err
	}
	return &privateService{m}, nil
}

// serviceConfig is a service of Windows or macOS, which is started again when it has ended.
func serviceConfig(program string, args []string) *host.Config {
	return &host.Config{
		Name: "warren", DisplayName: "Warren message broker", Description: "AMQP 0-9-1 message broker", Executable: program, Arguments: args,
		Option: host.KeyValue{"OnFailure": "restart", "OnFailureDelayDuration": "2s", "OnFailureResetPeriod": 60, "RunAtLoad": true},
	}
}

// privateService is a service whose data nobody but administrators can read.
type privateService struct{ host.Service }

// Install makes the folder of the usual places before the service.
func (c *privateService) Install() error {
	if err := makeClosed(filepath.Dir(defaultPaths().data)); err != nil {
		return err
	}
	return c.Service.Install()
}

// Uninstall stops the node first, which Windows would let run until it ends.
func (c *privateService) Uninstall() error {
	if status, err := c.Status(); err == nil && status == host.StatusRunning {
		if err := c.Stop(); err != nil {
			return err
		}
	}
	return c.Service.Uninstall()
}

// windowsService is a node's process as the service manager of Windows sees it.
type windowsService struct {
	run   func(context.Context) error
	ctx   context.Context
	stop  context.CancelFunc
	ended chan error
}

// Run runs a node, until ctx ends, or the service manager of Windows says so if that has
// started this process.
func Run(ctx context.Context, run func(context.Context) error) error {
	if runtime.GOOS != "windows" || host.Interactive() {
		return run(ctx)
	}
	n := &windowsService{run: run, ended: make(chan error, 1)}
	n.ctx, n.stop = context.WithCancel(ctx)
	s, err := host.New(n, serviceConfig("", nil))
	if err != nil {
		return err
	}
	return s.Run()
}

// Start must not wait for the node. One that ends by itself ends the process, which the service
// manager starts again.
func (n *windowsService) Start(s host.Service) error {
	go func() {
		err := n.run(n.ctx)
		if n.ctx.Err() != nil {
			n.ended <- err
			return
		}
		if events, openErr := s.SystemLogger(nil); openErr == nil { // where one looks for what no log file has
			_ = events.Errorf("the node exited: %v", err)
		}
		os.Exit(1)
	}()
	return nil
}

// Stop has the node hand over what it leads, and waits for its end.
func (n *windowsService) Stop(host.Service) error {
	n.stop()
	return <-n.ended
}
