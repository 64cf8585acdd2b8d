package ordinary

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"warren/node/memory"
)

// quotaMicroseconds is half a CPU, with the kernel's default period of 100 ms.
const quotaMicroseconds = "50000"

func requireQuotas(t *testing.T) {
	_, err := newQuotaGroup(t)
	if err != nil {
		t.Skipf("a CPU quota needs root and a writable cgroup: %v", err)
	}
}

// withQuota returns a command prefix that runs a node in a cgroup of its own, from its start on.
func withQuota(t *testing.T) []string {
	dir, err := newQuotaGroup(t)
	must(t, err)
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}
}

// newQuotaGroup creates a cgroup of version 1 or 2, below the nearest one whose children can have a quota.
func newQuotaGroup(t *testing.T) (string, error) {
	for _, parent := range memory.CgroupDirs("/proc/self", "cpu") {
		dir, err := os.MkdirTemp(parent, "warren-test-")
		if err != nil {
			return "", err
		}
		t.Cleanup(func() { os.Remove(dir) })
		for _, file := range []string{"cpu.max", "cpu.cfs_quota_us"} {
			err = os.WriteFile(filepath.Join(dir, file), []byte(quotaMicroseconds), 0)
			if err == nil {
				return dir, nil
			}
		}
	}
	return "", errors.New("no cgroup has the controller cpu")
}
