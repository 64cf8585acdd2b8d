package service

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"

	host "github.com/kardianos/service"
)

// newManager returns this system's service manager. args are the node's arguments, for Install.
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

// serviceConfig describes a Windows or macOS service that restarts after it exits.
func serviceConfig(program string, args []string) *host.Config {
	return &host.Config{
		Name: "warren", DisplayName: "Warren message broker", Description: "AMQP 0-9-1 message broker", Executable: program, Arguments: args,
		Option: host.KeyValue{"OnFailure": "restart", "OnFailureDelayDuration": "2s", "OnFailureResetPeriod": 60, "RunAtLoad": true},
	}
}

// privateService is a service whose data only administrators can read.
type privateService struct{ host.Service }

// Install creates the default directory and then installs the service.
func (p *privateService) Install() error {
	if err := makePrivateDir(filepath.Dir(defaultPaths().data)); err != nil {
		return err
	}
	return p.Service.Install()
}

// Uninstall stops the node first, because Windows would leave it running.
func (p *privateService) Uninstall() error {
	if status, err := p.Status(); err == nil && status == host.StatusRunning {
		if err := p.Stop(); err != nil {
			return err
		}
	}
	return p.Service.Uninstall()
}

// windowsService adapts a node to the Windows service manager.
type windowsService struct {
	run    func(context.Context) error
	ctx    context.Context
	stop   context.CancelFunc
	runErr chan error
}

// Run calls run with a context that ends with ctx or, if the Windows service manager started this process,
// when it stops the service.
func Run(ctx context.Context, run func(context.Context) error) error {
	if runtime.GOOS != "windows" || host.Interactive() {
		return run(ctx)
	}
	w := &windowsService{run: run, runErr: make(chan error, 1)}
	w.ctx, w.stop = context.WithCancel(ctx)
	s, err := host.New(w, serviceConfig("", nil))
	if err != nil {
		return err
	}
	return s.Run()
}

// Start runs the node in the background, because it must not block. If the node exits by itself, so does the
// process, and the service manager restarts it.
func (w *windowsService) Start(s host.Service) error {
	go func() {
		err := w.run(w.ctx)
		if w.ctx.Err() != nil {
			w.runErr <- err
			return
		}
		if eventLog, openErr := s.SystemLogger(nil); openErr == nil { // the error may be in no log file
			_ = eventLog.Errorf("the node exited: %v", err)
		}
		os.Exit(1)
	}()
	return nil
}

// Stop shuts the node down gracefully and waits for it to exit.
func (w *windowsService) Stop(host.Service) error {
	w.stop()
	return <-w.runErr
}
