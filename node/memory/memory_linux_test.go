package memory

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCgroupLimit(t *testing.T) {
	const v2 = "30 23 0:26 ROOT MOUNT rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate"
	const v1 = "36 32 0:33 ROOT MOUNT rw,relatime - cgroup cgroup rw,memory"
	for _, c := range []struct {
		name   string
		mount  string // a line of mountinfo
		root   string // the mounted cgroup
		groups string // of /proc/self/cgroup
		files  map[string]string
		want   uint64
	}{
		{"a service with MemoryMax=", v2, "/", "0::/system.slice/warren.service",
			map[string]string{"system.slice/warren.service/memory.max": "1000", "system.slice/memory.max": "max"}, 1000},
		{"parent slice with a lower limit", v2, "/", "0::/system.slice/warren.service",
			map[string]string{"system.slice/warren.service/memory.max": "1000", "system.slice/memory.max": "800"}, 800},
		{"another service", v2, "/", "0::/system.slice/warren.service",
			map[string]string{"system.slice/postgres.service/memory.max": "1000", "system.slice/memory.max": "max"}, 0},
		{"a container that sees its own group only", v2, "/", "0::/", map[string]string{"memory.max": "700"}, 700},
		{"container with its group mounted and the full path", v2, "/docker/ab12", "0::/docker/ab12/inner",
			map[string]string{"inner/memory.max": "900", "memory.max": "600"}, 600},
		{"group outside the mount", v2, "/docker/ab12", "0::/docker/ab123", map[string]string{"memory.max": "600"}, 600},
		{"a group above the root", v2, "/", "0::/../../other", map[string]string{"memory.max": "600"}, 600},
		{"version 1", v1, "/", "5:cpu,cpuacct:/x\n4:memory:/system.slice/warren.service\n0::/",
			map[string]string{"system.slice/warren.service/memory.limit_in_bytes": "1000", "memory.limit_in_bytes": "9223372036854771712"}, 1000},
		{"version 1 with a lower parent limit", v1, "/", "4:hugetlb,memory:/a/b/c", map[string]string{"a/b/c/memory.limit_in_bytes": "1000", "a/memory.limit_in_bytes": "500"}, 500},
		{"version 1 with a limit in a hidden parent", v1, "/task/container", "9:memory:/task/container",
			map[string]string{"memory.limit_in_bytes": "9223372036854771712", "memory.stat": "rss 0\nhierarchical_memory_limit 400\nhierarchical_memsw_limit 800"}, 400},
		{"no control groups", "23 1 8:1 / / rw - ext4 /dev/sda1 rw", "", "", nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			proc, mount := t.TempDir(), filepath.Join(t.TempDir(), "control groups")
			files := map[string]string{
				filepath.Join(proc, "mountinfo"): strings.NewReplacer("ROOT", c.root, "MOUNT", strings.ReplaceAll(mount, " ", `\040`)).Replace(c.mount) + "\n",
				filepath.Join(proc, "cgroup"):    c.groups + "\n",
			}
			for name, text := range c.files {
				files[filepath.Join(mount, name)] = text + "\n"
			}
			for name, text := range files {
				if err := os.MkdirAll(filepath.Dir(name), 0o750); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(name, []byte(text), 0o640); err != nil {
					t.Fatal(err)
				}
			}
			if got := cgroupLimit(proc); got != c.want {
				t.Errorf("the limit is %d, want %d", got, c.want)
			}
		})
	}
}
