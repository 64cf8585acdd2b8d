package image

import (
	"strings"
	"testing"
)

var debianTests = imageTests{
	"installs packages":                 testInstallsPackages,
	"equals what Debian's scripts make": testPackagesAreConfigured,
	"builds a Dockerfile for RabbitMQ":  testDockerfileForRabbitMQ,
	"takes over any mount":              testTakesOverMounts,
	"takes over existing data":          testTakesOverData,
	"drops root with any command":       testAlwaysDropsRoot,
	"changes no owner through a link":   testTakeOverFollowsNoLinks,
	"refuses to run the node as root":   testRefusesRoot,
}

func testInstallsPackages(t *testing.T, im *image) {
	im = im.derive(t, `apt-get update
		apt-get install --yes --no-install-recommends jq curl
		apt-get install --yes --reinstall base-files libc6 libpam-runtime mawk
		apt-get purge --yes netcat-openbsd
		test -z "$(dpkg --audit)"`)
	im.start(t, options{}).mustRun(checkUserScript, "curl --version | grep libcurl", curlAPI+"/overview | jq -e .node", "! test -L /usr/bin/nc")
}

// The build runs no installation scripts, and writes their results itself. It leaves out caches, backups, logs,
// links to single certificates, and what only an init system reads.
func testPackagesAreConfigured(t *testing.T, im *image) {
	im.derive(t, `apt-get check
		test -z "$(dpkg --audit; dpkg --verify)"
		describe() {
			find / -xdev -printf '%p %U:%G %m %l\n' | sort |
				grep -vE '^/(tmp|var/(cache|log|lib/(dpkg|systemd|shells.state))|etc/(ssl/certs|systemd|rcS.d|ld.so.cache|.pwd.lock|\w+- )|usr/share/info)'
			grep -v '^#' /etc/{passwd,group,shadow,gshadow,shells,nsswitch.conf,ca-certificates.conf,pam.d/*}
			update-alternatives --get-selections
		}
		describe >/tmp/built
		rm /etc/pam.d/common-* /var/lib/pam/* /usr/local/man
		sed -i 's/^Status: install ok installed/Status: install ok unpacked/' /var/lib/dpkg/status
		DEBIAN_FRONTEND=noninteractive dpkg --configure --pending
		describe | diff -b /tmp/built -`)
}

func testDockerfileForRabbitMQ(t *testing.T, im *image) {
	im = im.derive(t, `cat >/init.sh <<'END'
#!/bin/sh
(rabbitmqctl wait --timeout 60 $RABBITMQ_PID_FILE && rabbitmqctl add_user $RABBITMQ_USER $RABBITMQ_PASSWORD && echo user added) &
exec rabbitmq-server
END
		chmod +x /init.sh
		echo heartbeat = 7 >/etc/rabbitmq/rabbitmq.conf
		chown rabbitmq:rabbitmq /etc/rabbitmq/rabbitmq.conf
		echo archive >$RABBITMQ_HOME/plugins/delayed.ez
		echo tool >/usr/local/bin/rabbitmqadmin
		rabbitmq-plugins enable --offline rabbitmq_stomp
		useradd --create-home --groups rabbitmq app`)
	c := im.run(t, options{command: []string{"./init.sh"}, env: []string{"RABBITMQ_USER=app", "RABBITMQ_PASSWORD=secret", "RABBITMQ_PID_FILE=" + mnesia + "/rabbitmq"}})
	c.awaitOutput("user added")
	c.mustRun(checkUserScript, publishScript, "nc -z localhost 61613", "gosu rabbitmq rabbitmqctl list_users", "su rabbitmq -c 'rabbitmqctl list_users'",
		"rabbitmq-plugins enable rabbitmq_mqtt && nc -z localhost 1883")
}

func testTakesOverMounts(t *testing.T, im *image) {
	for name, mount := range map[string]struct{ path, script string }{
		"of the host's user":   {rabbitMQDir, "mkdir mnesia; chown -R 1000:1000 .; chmod 700 ."},
		"of root, with a file": {mnesia, "touch .gitkeep"},
		"at Warren's path":     {warrenDir, "touch .gitkeep; chown -R 1000 ."},
		"with RabbitMQ's data": {rabbitMQDir, "mkdir -p mnesia/rabbit@a/msg_stores; chown -R 100 .; chmod 700 ."},
	} {
		t.Run(name, func(t *testing.T) {
			data := newVolume(t, 0)
			runOnHost(t, "sh", "-ec", "cd \"$0\"; "+mount.script, data)
			c := im.start(t, options{mounts: map[string]string{mount.path: data, "/var/log/rabbitmq": newVolume(t, 1000)}})
			c.mustRun(checkUserScript, publishScript, "gosu rabbitmq touch /var/log/rabbitmq/a")
			if strings.Contains(c.stdoutText, `msg="cannot`) {
				t.Errorf("the log has a failure:\n%s", c.stdoutText)
			}
		})
	}
}

func testTakesOverData(t *testing.T, im *image) {
	data := newVolume(t, 0)
	o := options{mounts: map[string]string{rabbitMQDir: data}}
	c := im.start(t, o)
	c.mustRun(publishScript)
	for _, owner := range []string{"0:0", "1000:1000"} {
		c.stop()
		runOnHost(t, "chown", "-R", owner, data)
		c = im.start(t, o)
		c.mustRun(checkUserScript, checkMessageScript)
	}
}

func testAlwaysDropsRoot(t *testing.T, im *image) {
	for _, command := range []string{"server", "rabbitmq-server"} {
		c := im.start(t, options{
			command:         []string{"sh", "-c", "exec docker-entrypoint.sh " + command + " 2>&1"},
			env:             []string{"WARREN_DATA_DIR=/data/node"},
			mounts:          map[string]string{"/data": newVolume(t, 1000)},
			readOnly:        true,
			noNewPrivileges: true,
		})
		c.mustRun(checkUserScript, "rabbitmqctl list_users")
		c.stop()
	}
}

func testTakeOverFollowsNoLinks(t *testing.T, im *image) {
	for _, script := range []string{"ln -s /mnt warren", "mkdir warren; touch warren/node.json; ln -s /mnt warren/groups; ln -s /mnt mnesia"} {
		data, other := newVolume(t, nodeUID), newVolume(t, 0)
		runOnHost(t, "sh", "-ec", "cd \"$0\"; "+script, data)
		before := listOwners(t, other)
		out, err := im.run(t, options{mounts: map[string]string{rabbitMQDir: data, "/mnt": other}}).wait()
		if after := listOwners(t, other); err == nil || after != before {
			t.Errorf("%s: %v\n%sbefore:\n%safter:\n%s", script, err, out, before, after)
		}
	}
}

func testRefusesRoot(t *testing.T, im *image) {
	out, err := im.run(t, options{command: []string{"setpriv", "--bounding-set", "-setuid", "rabbitmq-server"}}).wait()
	if err == nil || !strings.Contains(out, "cannot switch from root to user 999") {
		t.Errorf("want a refusal, got %v\n%s", err, out)
	}
}
