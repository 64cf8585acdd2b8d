package command

import (
	"context"
	"os/exec"
	"strings"
	"testing"
)

func TestAProcessThatDoesNotEndIsNotWaitedForForEver(t *testing.T) {
	p := exec.Command("cat")
	in, err := p.StdinPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := awaitEnd(over, p.Process.Pid); err == nil || !strings.Contains(err.Error(), "did not exit in time") {
		t.Errorf("the wait for a process that runs ends with %v", err)
	}
	in.Close()
	if err := p.Wait(); err != nil {
		t.Fatal(err)
	}
	if err := awaitEnd(over, p.Process.Pid); err != nil {
		t.Errorf("the wait for a process that has gone ends with %v", err)
	}
}
