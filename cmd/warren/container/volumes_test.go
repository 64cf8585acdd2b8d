//go:build unix

package container

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// These functions return a line of /proc/self/mountinfo for each kind of mount.
func bindMount(point string) string { return mountinfoLine("/srv/data", point, "rw", "ext4") }
func anonymousVolume(point string) string {
	return mountinfoLine("/var/lib/docker/volumes/"+strings.Repeat("a1", 32)+"/_data", point, "rw", "ext4")
}
func emptyDir(point string) string {
	return mountinfoLine("/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/data", point, "rw", "ext4")
}

func mountinfoLine(source, point, options, fsType string) string {
	return fmt.Sprintf("40 30 8:1 %s %s %s,relatime master:1 - %s /dev/sda1 rw\n", source, point, options, fsType)
}

// newTestVolumes returns volumes with the given mounts, empty files and NAME=value variables.
func newTestVolumes(t *testing.T, mountinfo, files string, env ...string) *volumes {
	t.Helper()
	v := &volumes{root: t.TempDir(), mounts: parseMounts(mountinfoLine("/", "/", "rw", "overlay") + mountinfo)}
	v.getenv = func(name string) string {
		for _, e := range env {
			if value, ok := strings.CutPrefix(e, name+"="); ok {
				return value
			}
		}
		return ""
	}
	for point := range v.mounts {
		must(t, os.MkdirAll(v.root+point, 0o755))
	}
	for file := range strings.FieldsSeq(files) {
		must(t, os.MkdirAll(filepath.Dir(v.root+file), 0o755))
		must(t, os.WriteFile(v.root+file, nil, 0o644))
	}
	return v
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDataDirSelection(t *testing.T) {
	for name, c := range map[string]struct{ mounts, files, env, want string }{
		"no mount":                                    {want: defaultVolume},
		"an anonymous volume":                         {mounts: anonymousVolume(defaultVolume), want: defaultVolume},
		"RabbitMQ's path":                             {mounts: anonymousVolume(defaultVolume) + bindMount(rabbitMQDir), want: rabbitMQDir + "/warren"},
		"an unrecognised volume":                      {mounts: bindMount(defaultVolume) + bindMount(rabbitMQDir), want: rabbitMQDir + "/warren"},
		"mount at the mnesia directory":               {mounts: anonymousVolume(defaultVolume) + bindMount(mnesiaDir), want: mnesiaDir + "/warren"},
		"mnesia in an emptyDir":                       {mounts: emptyDir(rabbitMQDir) + bindMount(mnesiaDir), want: mnesiaDir + "/warren"},
		"one node's directory":                        {mounts: bindMount(mnesiaDir + "/rabbit@a"), want: mnesiaDir + "/rabbit@a/warren"},
		"Bitnami's path":                              {mounts: bindMount("/bitnami"), want: "/bitnami/warren"},
		"only the cookie file mounted":                {mounts: mountinfoLine("/c", rabbitMQDir+"/.erlang.cookie", "rw", "ext4"), want: defaultVolume},
		"an emptyDir beside a volume":                 {mounts: bindMount(defaultVolume) + emptyDir(rabbitMQDir), want: defaultVolume},
		"a tmpfs beside a volume":                     {mounts: bindMount(defaultVolume) + mountinfoLine("/", rabbitMQDir, "rw", "tmpfs"), want: defaultVolume},
		"only an emptyDir":                            {mounts: emptyDir(rabbitMQDir), want: rabbitMQDir + "/warren"},
		"a read-only mount":                           {mounts: bindMount(defaultVolume) + mountinfoLine("/old", rabbitMQDir, "ro", "ext4"), want: defaultVolume},
		"MNESIA_BASE in a mount":                      {mounts: bindMount(`/my\040data`), env: "RABBITMQ_MNESIA_BASE=/my data/mq/", want: "/my data/mq/warren"},
		"MNESIA_DIR in a mount":                       {mounts: bindMount("/data"), env: "RABBITMQ_MNESIA_DIR=/data/a", want: "/data/a-warren"},
		"MNESIA_BASE outside all mounts":              {mounts: anonymousVolume(defaultVolume), env: "RABBITMQ_MNESIA_BASE=/data", want: defaultVolume},
		"RabbitMQ's data in the default volume":       {mounts: bindMount(defaultVolume), files: defaultVolume + "/mnesia/rabbit@a/x", want: defaultVolume + "/warren"},
		"data in the default volume":                  {mounts: anonymousVolume(defaultVolume) + bindMount(rabbitMQDir), files: defaultVolume + "/node.json", want: defaultVolume},
		"data without node.json":                      {mounts: anonymousVolume(defaultVolume) + bindMount(rabbitMQDir), files: defaultVolume + "/groups/0", want: defaultVolume},
		"default volume moved to RabbitMQ's path":     {mounts: anonymousVolume(defaultVolume) + bindMount(rabbitMQDir), files: rabbitMQDir + "/node.json", want: rabbitMQDir},
		"RabbitMQ's volume moved to the default path": {mounts: bindMount(defaultVolume), files: defaultVolume + "/warren/node.json", want: defaultVolume + "/warren"},
		"data below a mounted parent directory":       {mounts: bindMount(rabbitMQDir), files: mnesiaDir + "/warren/node.json", want: mnesiaDir + "/warren"},
	} {
		v := newTestVolumes(t, c.mounts, c.files, c.env)
		if got, err := v.serverDir(); got != c.want || err != nil || v.clientDir() != c.want {
			t.Errorf("%s: serverDir() = %q, %v; clientDir() = %q, want %q", name, got, err, v.clientDir(), c.want)
		}
	}
}

func TestMultipleDataDirsRejected(t *testing.T) {
	v := newTestVolumes(t, bindMount(defaultVolume)+bindMount(rabbitMQDir), defaultVolume+"/node.json "+defaultVolume+"/control.json "+rabbitMQDir+"/warren/node.json")
	if _, err := v.serverDir(); err == nil || !strings.Contains(err.Error(), rabbitMQDir+"/warren and in "+defaultVolume) {
		t.Errorf("got %v, want both directories named", err)
	}
	if got := v.clientDir(); got != defaultVolume {
		t.Errorf("clientDir() = %s, want the directory of the running node", got)
	}
}

func TestSameVolumeAtTwoPaths(t *testing.T) {
	v := newTestVolumes(t, bindMount(defaultVolume), defaultVolume+"/node.json")
	must(t, os.Symlink("warren", v.root+rabbitMQDir))
	if got, err := v.serverDir(); got != defaultVolume || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestMissingVolumeRejected(t *testing.T) {
	v := newTestVolumes(t, bindMount(defaultVolume)+bindMount(rabbitMQDir), "")
	must(t, v.createDataDir(rabbitMQDir+"/warren"))
	if _, err := v.serverDir(); err != nil {
		t.Errorf("with an emptied volume: %v", err)
	}
	delete(v.mounts, rabbitMQDir)
	if _, err := v.serverDir(); err == nil || !strings.Contains(err.Error(), "had its data in "+rabbitMQDir+"/warren") {
		t.Errorf("without the volume: %v", err)
	}
}

func TestClientUsesRecordedDataDir(t *testing.T) {
	v := newTestVolumes(t, bindMount(defaultVolume)+bindMount("/data"), "/data/warren/node.json")
	must(t, v.createDataDir("/data/warren"))
	if got := v.clientDir(); got != "/data/warren" {
		t.Errorf("got %s", got)
	}
}

func TestRabbitMQDataDetection(t *testing.T) {
	v := newTestVolumes(t, bindMount(rabbitMQDir)+bindMount("/data"),
		mnesiaDir+"/rabbit@a/msg_stores/x "+mnesiaDir+"/rabbit@a-plugins-expand/x "+mnesiaDir+"/rabbit@b.pid "+mnesiaDir+"/rabbit@c/warren/node.json "+
			mnesiaDir+"/rabbit@d-warren/node.json /data/msg_stores/x", "RABBITMQ_MNESIA_DIR=/data")
	if got, want := v.rabbitMQDataDirs(), []string{"/data", mnesiaDir + "/rabbit@a"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
