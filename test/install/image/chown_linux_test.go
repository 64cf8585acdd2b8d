package image

import (
	"os"
	"strings"
	"testing"
)

const (
	ownVolume = "/usr/libexec/warren/own-volume"
	mnesia    = rabbitMQDir + "/mnesia"
)

func listOwners(t *testing.T, dir string) string {
	return runOnHost(t, "find", dir, "-printf", "%P %U:%G %m\n")
}

func testChownRootMount(t *testing.T, im *image) {
	o := options{mounts: map[string]string{rabbitMQDir: newVolume(t, 0)}}
	c := im.start(t, o)
	c.mustRun(publishScript, "grep -q '^Uid:.999.999' /proc/1/status", "grep -q '^CapPrm:.0*$' /proc/1/status")
	c.stop()
	if !strings.Contains(c.stdoutText, `from root to the node's user" dir=`+rabbitMQDir) {
		t.Errorf("the log does not mention the change of owner:\n%s", c.stdoutText)
	}
	o.noNewPrivileges = true
	im.start(t, o).mustRun(checkMessageScript)
}

func testChownWhenDetached(t *testing.T, im *image) {
	im.run(t, options{mounts: map[string]string{mnesia: newVolume(t, 0)}, command: []string{"sh", "-ec", "rabbitmq-server -detached; echo detached"}}).awaitOutput("detached")
}

func testChownFailureExplained(t *testing.T, im *image) {
	for reason, o := range map[string]options{
		"chown: operation not permitted":        {noNewPrivileges: true},
		ownVolume + ": operation not permitted": {withoutCapabilities: true},
		"only user 999":                         {user: "1234"},
	} {
		o.mounts = map[string]string{rabbitMQDir: newVolume(t, 0)}
		out, err := im.run(t, o).wait()
		if err == nil || !strings.Contains(out, reason) || !strings.Contains(out, "may not write to "+rabbitMQDir+": it belongs to root") {
			t.Errorf("want a failure that mentions %q, got %v\n%s", reason, err, out)
		}
	}
}

func testChownOnlyTopDirectory(t *testing.T, im *image) {
	for _, path := range []string{warrenDir, rabbitMQDir, mnesia, "/bitnami", "/bitnami/rabbitmq", "/bitnami/rabbitmq/mnesia", "/opt/bitnami/rabbitmq/.rabbitmq/mnesia"} {
		data := newVolume(t, 0)
		must(t, os.Mkdir(data+"/lost+found", 0o700))
		out, err := im.run(t, options{command: []string{ownVolume}, mounts: map[string]string{path: data}}).wait()
		if got := listOwners(t, data); err != nil || out != path+"\n" || got != " 999:0 755\nlost+found 0:0 700\n" {
			t.Errorf("%s: want only the top directory chowned, got %v\n%s%s", path, err, out, got)
		}
	}
	out, err := im.run(t, options{command: []string{ownVolume}, mounts: map[string]string{rabbitMQDir: newVolume(t, 0), rabbitMQDir + "/other": newVolume(t, 0)}}).wait()
	if err != nil || out != rabbitMQDir+"\n" {
		t.Errorf("with a mount in the directory: %v\n%s", err, out)
	}
}

func testChownRefusesOtherDirectories(t *testing.T, im *image) {
	// Each populateScript fills a root-owned directory, which is then mounted at mountPath.
	for name, c := range map[string]struct{ mountPath, populateScript, setupScript, want string }{
		"symlink":               {mountPath: "/mnt", setupScript: "rmdir " + mnesia + "; ln -s /mnt " + mnesia, want: mnesia + ": not a directory"},
		"symlink in a parent":   {mountPath: "/mnt/mnesia", setupScript: "rm -r /bitnami/rabbitmq; ln -s /mnt /bitnami/rabbitmq", want: "/bitnami/rabbitmq/mnesia: not a directory"},
		"no mount point":        {mountPath: rabbitMQDir, populateScript: "chown 999 .; mkdir mnesia", want: mnesia + ": not a mount point"},
		"owned by another user": {mountPath: rabbitMQDir, populateScript: "chown 1000 .", want: rabbitMQDir + ": does not belong to root"},
		"not empty":             {mountPath: rabbitMQDir, populateScript: "touch .erlang.cookie", want: rabbitMQDir + ": not empty"},
		"already writable":      {mountPath: rabbitMQDir, populateScript: "chmod 1777 ."},
		"not a data path":       {mountPath: "/var/log/rabbitmq"},
	} {
		data := newVolume(t, 0)
		runOnHost(t, "sh", "-ec", "cd "+data+"\n"+c.populateScript)
		before := listOwners(t, data)
		out, err := im.run(t, options{command: []string{"sh", "-ec", c.setupScript + "\n" + ownVolume}, mounts: map[string]string{c.mountPath: data}}).wait()
		if after := listOwners(t, data); err != nil || after != before || !strings.Contains(out, c.want) {
			t.Errorf("%s: %v\n%sbefore:\n%safter:\n%s", name, err, out, before, after)
		}
	}
}
