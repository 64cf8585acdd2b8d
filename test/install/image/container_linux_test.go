// Package image builds the container images and runs them without Docker. It runs an unpacked copy in private
// namespaces, with bind mounts in place of volumes. It needs root, apt-get and Debian's mirrors, and runs
// only if IMAGE is set to archives, separated by spaces, or to "build".
package image

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/test/harness"
)

// containerTimeout bounds the lifetime of a container.
const containerTimeout = 2 * time.Minute

// releaseBuild runs go build with the flags of a release.
const releaseBuild = "../../../deploy/package/go-build"

type image struct {
	root     string
	isDebian bool
	Config   struct {
		User, WorkingDir     string
		Env, Entrypoint, Cmd []string
		Volumes              map[string]struct{}
		Healthcheck          struct{ Test []string }
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runOnHost runs a program outside any container.
func runOnHost(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return string(out)
}

// imageArchives returns the archives to test.
func imageArchives(t *testing.T) []string {
	longtest.Require(t, "builds images, and downloads their packages")
	archives, dir := os.Getenv("IMAGE"), t.TempDir()
	if archives == "" || os.Geteuid() != 0 {
		t.Skip("needs root and IMAGE=build")
	}
	if archives != "build" {
		return strings.Fields(archives)
	}
	binary := os.Getenv(harness.BinaryEnv) // a release build, which the other process tests run too
	if binary == "" {
		binary = dir + "/warren"
		runOnHost(t, releaseBuild, "-o", binary, "warren/cmd/warren")
	}
	runOnHost(t, releaseBuild, "-o", dir, "warren/cmd/own-volume")
	notices := runOnHost(t, "go", "run", "warren/deploy/notices", binary, dir+"/own-volume")
	must(t, os.WriteFile(dir+"/notices", []byte(notices), 0o644))
	arch := strings.TrimSpace(runOnHost(t, "go", "env", "GOARCH"))
	minimal, debian := dir+"/minimal", dir+"/debian"
	runOnHost(t, "go", "-C", "../../../deploy/image", "run", ".", "-binary", binary, "-own-volume", dir+"/own-volume",
		"-notices", dir+"/notices", "-arch", arch, "-to", minimal, "-debian-to", debian)
	return []string{minimal, debian}
}

func unpackImage(t *testing.T, archive string) *image {
	dir := t.TempDir()
	runOnHost(t, "tar", "-C", dir, "-xf", archive)
	read := func(name string, into any) {
		text, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		must(t, json.Unmarshal(text, into))
	}
	var manifest []struct {
		Config           string
		Layers, RepoTags []string
	}
	read("manifest.json", &manifest)
	im := &image{root: dir + "/root", isDebian: strings.HasSuffix(manifest[0].RepoTags[0], "-debian")}
	read(manifest[0].Config, im)
	must(t, os.Mkdir(im.root, 0o755))
	for _, layer := range manifest[0].Layers {
		runOnHost(t, "tar", "-C", im.root, "--numeric-owner", "--xattrs", "--xattrs-include=security.capability", "-xzpf", filepath.Join(dir, layer))
	}
	return im
}

// withUser returns the image with another default user, as the instruction USER does.
func (im *image) withUser(user string) *image {
	derived := *im
	derived.Config.User = user
	return &derived
}

// derive returns a copy of the image in which a script has run as root, as in the instruction RUN. The script has
// the host's network, name servers and proxy for apt.
func (im *image) derive(t *testing.T, script string) *image {
	t.Helper()
	derived := *im
	derived.root = t.TempDir() + "/root"
	runOnHost(t, "cp", "-a", im.root, derived.root)
	const enter = `cd "$0"; mount -t proc proc proc; mount -t tmpfs dev dev
		mknod -m 666 dev/null c 1 3; mknod -m 666 dev/urandom c 1 9; ln -s /proc/self/fd dev/fd
		cp /etc/resolv.conf /etc/hosts etc; apt-config dump Acquire::http >etc/apt/apt.conf.d/proxy
		exec chroot . env -i ${http_proxy:+"http_proxy=$http_proxy"} "$@"`
	runOnHost(t, slices.Concat([]string{"unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", enter, derived.root},
		im.Config.Env, []string{"bash", "-exc", script})...)
	return &derived
}

func newVolume(t *testing.T, owner int) string {
	dir := t.TempDir()
	must(t, cmp.Or(os.Chmod(dir, 0o755), os.Chown(dir, owner, owner)))
	return dir
}

// options mirrors the options of `docker run`.
type options struct {
	user         string
	mounts       map[string]string // host directory by container path
	env, command []string
	readOnly     bool
	withoutProc  bool

	noNewPrivileges, withoutCapabilities bool
}

// container is a process in a new copy of the image.
type container struct {
	t          *testing.T
	im         *image
	user       string
	env        []string
	cmd        *exec.Cmd
	stdout     *bufio.Scanner
	stderr     strings.Builder // may be read after the process has ended
	stdoutText string          // the lines of standard output read so far
}

func (im *image) run(t *testing.T, o options) *container {
	t.Helper()
	root := t.TempDir() + "/root"
	runOnHost(t, "cp", "-al", im.root, root) // hard links suffice, because no test modifies a file of the image
	script := fmt.Sprintf("set -e; ip link set lo up; hostname broker; mount --make-rprivate /; mount --bind %s %[1]s\n", root)
	bind := func(from, to string) {
		script += fmt.Sprintf("mkdir -p %s; mount --bind %s %[1]s\n", root+to, from)
	}
	for path := range im.Config.Volumes {
		if o.mounts[path] == "" { // an anonymous volume starts as a copy of the image's directory
			anonymous := t.TempDir() + "/volume"
			runOnHost(t, "cp", "-a", root+path, anonymous)
			bind(anonymous, path)
		}
	}
	for _, to := range slices.Sorted(maps.Keys(o.mounts)) { // sorted, so that parents are mounted first
		bind(o.mounts[to], to)
	}
	script += fmt.Sprintf("mount -t tmpfs dev %s/dev; mknod -m 666 %[1]s/dev/null c 1 3\n", root)
	if !o.withoutProc {
		script += fmt.Sprintf("mount -t proc proc %s/proc\n", root)
	}
	if o.readOnly {
		script += fmt.Sprintf("mount -o remount,bind,ro %s\n", root)
	}
	c := &container{t: t, im: im, user: cmp.Or(o.user, im.Config.User, "0"), env: slices.Concat(im.Config.Env, []string{"HOSTNAME=broker"}, o.env)}
	script += "exec "
	if o.noNewPrivileges {
		script += "setpriv --no-new-privs "
	}
	if o.withoutCapabilities { // unshare needs these three capabilities, and drops them when it leaves root
		script += "setpriv --bounding-set -all,+sys_chroot,+setuid,+setgid "
	}
	script += fmt.Sprintf(`unshare --root %s --wd %s --setgid %s --setuid %[3]s "$@"`, root, im.Config.WorkingDir, c.user)
	if o.command == nil {
		o.command = im.Config.Cmd
	}
	ctx, cancel := context.WithTimeout(t.Context(), containerTimeout)
	c.cmd = exec.CommandContext(ctx, "sh", slices.Concat([]string{"-c", script, "sh"}, im.Config.Entrypoint, o.command)...)
	c.cmd.Env, c.cmd.Stderr = c.env, &c.stderr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS}
	stdout, err := c.cmd.StdoutPipe()
	must(t, err)
	c.stdout = bufio.NewScanner(stdout)
	must(t, c.cmd.Start())
	t.Cleanup(func() { cancel(); _ = c.cmd.Wait() }) // Wait may have been called already
	return c
}

// start runs a container and waits for the log line that Testcontainers waits for.
func (im *image) start(t *testing.T, o options) *container {
	t.Helper()
	c := im.run(t, o)
	c.awaitOutput("Server startup complete")
	return c
}

// awaitOutput reads standard output up to a line that contains text.
func (c *container) awaitOutput(text string) {
	c.t.Helper()
	for c.stdout.Scan() {
		if c.stdoutText += c.stdout.Text() + "\n"; strings.Contains(c.stdout.Text(), text) {
			return
		}
	}
	out, err := c.wait()
	c.t.Fatalf("the container exited (%v) before printing %q:\n%s", err, text, out)
}

// wait returns all output once the container has ended.
func (c *container) wait() (string, error) {
	for c.stdout.Scan() {
		c.stdoutText += c.stdout.Text() + "\n"
	}
	err := c.cmd.Wait()
	return c.stdoutText + c.stderr.String(), err
}

func (c *container) stop() {
	c.t.Helper()
	must(c.t, c.cmd.Process.Signal(syscall.SIGTERM))
	if out, err := c.wait(); err != nil {
		c.t.Fatalf("after SIGTERM: %v\n%s", err, out)
	}
}

// execAs is the equivalent of `docker exec --user`.
func (c *container) execAs(user, script string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), "nsenter", "--target", strconv.Itoa(c.cmd.Process.Pid), "--mount", "--pid", "--net", "--uts",
		"--root", "--wd", "--setgid", user, "--setuid", user, "/bin/sh", "-c", script)
	cmd.Env = c.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// mustRun runs scripts as the container's user, and fails the test if one fails.
func (c *container) mustRun(scripts ...string) {
	c.t.Helper()
	for _, script := range scripts {
		if out, err := c.execAs(c.user, script); err != nil {
			c.t.Errorf("%s: %v\n%s", script, err, out)
		}
	}
}
