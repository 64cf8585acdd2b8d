package command

import (
	"context"
	"os/exec"
	"strings"
	"testing"
)

func TestAwaitExitHonorsContext(t *testing.T) {
	p := exec.Command("cat")
	in, err := p.StdinPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	cancelledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := awaitExit(cancelledCtx, p.Process.Pid); err == nil || !strings.Contains(err.Error(), "did not exit in time") {
		t.Errorf("running process: err = %v, want a timeout", err)
	}
	in.Close()
	if err := p.Wait(); err != nil {
		t.Fatal(err)
	}
	if err := awaitExit(cancelledCtx, p.Process.Pid); err != nil {
		t.Errorf("exited process: err = %v, want nil", err)
	}
}
