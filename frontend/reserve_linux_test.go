package frontend_test

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"warren/frontend"
)

func TestClientsCannotTakeReservedDescriptors(t *testing.T) {
	// The test predicts the numbers of new descriptors, which those left by other tests would disturb.
	alone := "-test.run=^" + t.Name() + "$"
	if !slices.Contains(os.Args, alone) {
		out, err := exec.Command(os.Args[0], alone).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	s, _ := serve(t, frontend.Config{})
	var limit syscall.Rlimit
	setLimit := func(n uint64) {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: limit.Max}); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	defer setLimit(limit.Cur)
	openFDs, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	setLimit(uint64(len(openFDs)) + 8)
	dial(t, s).expectEOF()

	setLimit(uint64(len(openFDs)) + 28) // within the reserve of 32, which has two places
	dial(t, s).loginAndOpen().mustRun("consume a")

	setLimit(limit.Cur)
	dial(t, s).loginAndOpen()
}
