package image

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	warrenDir   = "/var/lib/warren"
	rabbitMQDir = "/var/lib/rabbitmq"
	nodeUID     = 999

	curlAPI       = "curl -fsS -u guest:guest -H content-type:application/json localhost:15672/api"
	publishScript = curlAPI + `/queues/%2F/q -X PUT -d '{"durable":true}' && ` + curlAPI +
		`/exchanges/%2F/amq.default/publish -d '{"routing_key":"q","payload":"kept","payload_encoding":"string","properties":{"delivery_mode":2}}'`
	checkUserScript    = `test "$(awk '/^[UG]id/ {print $2, $3, $4}' /proc/1/status | uniq)" = '999 999 999' && grep -q '^CapPrm:.0*$' /proc/1/status`
	checkMessageScript = curlAPI + `/queues/%2F/q/get -d '{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}' | grep kept`
)

type imageTests map[string]func(*testing.T, *image)

func (tests imageTests) run(t *testing.T, im *image) {
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, im)
		})
	}
}

func TestImage(t *testing.T) {
	for _, archive := range imageArchives(t) {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			im := unpackImage(t, archive)
			sharedTests.run(t, im)
			if im.isDebian {
				debianTests.run(t, im)
				im = im.withUser("999")
			}
			unprivilegedTests.run(t, im)
		})
	}
}

// sharedTests start a container as the image's default user.
var sharedTests = imageTests{
	"notices":                            testNotices,
	"serves its embedded files":          testEmbeddedFiles,
	"passes health checks":               testHealthChecks,
	"keeps data at each path":            testDataPersists,
	"refuses data in two places":         testTwoDataDirsRefused,
	"leaves RabbitMQ's data untouched":   testRabbitMQDataUntouched,
	"runs as any user, read-only":        testArbitraryUser,
	"runs entry scripts":                 testEntryScripts,
	"keeps data in a new named volume":   testNamedVolumes,
	"has rabbitmqadmin":                  testRabbitmqadmin,
	"logs below /var/log/rabbitmq":       testLogFile,
	"accepts warren commands":            testWarrenCommands,
	"finds a mount without /proc":        testMountWithoutProc,
	"starts without configuration files": testStartWithoutConfig,
}

// unprivilegedTests are for a container that starts as user 999.
var unprivilegedTests = imageTests{
	"takes over a root-owned directory":     testRootOwnedDataDir,
	"chowns an empty root-owned mount":      testChownRootMount,
	"chowns a mount with -detached":         testChownWhenDetached,
	"explains an unusable root-owned mount": testChownFailureExplained,
	"chowns only the top directory":         testChownOnlyTopDirectory,
	"refuses to chown other directories":    testChownRefusesOtherDirectories,
}

func testEmbeddedFiles(t *testing.T, im *image) {
	im.start(t, options{}).mustRun(
		"curl -fsS -H accept:text/html localhost:15672 | grep 'rel=\"modulepreload\"'",
		"curl -fsS localhost:15672/page/any/app.js | grep '^import '",
		curlAPI+`/warren/openapi.json | grep '"openapi"' >/dev/null`)
}

func testHealthChecks(t *testing.T, im *image) {
	c := im.start(t, options{})
	c.mustRun(checkUserScript, "id rabbitmq && touch /tmp/a /var/log/rabbitmq/a /etc/rabbitmq/a",
		"test $(grep -c 'BEGIN CERT' /etc/ssl/certs/ca-certificates.crt) -gt 100 && test -s /usr/share/doc/bash/copyright",
		`for f in /usr/bin/*; do test "$(readlink $f)" != busybox || busybox --list | grep -qFx "${f##*/}" || { echo $f; exit 1; }; done`,
		"! wget -q --spider --user=guest --password wrong http://localhost:15672/api/overview",
		"! wget -q --spider http://localhost:15672/api/overview", "! curl -f localhost:15672/api/overview")
	checks := []string{
		strings.Join(im.Config.Healthcheck.Test[1:], " "),
		"rabbitmq-diagnostics -q check_running && rabbitmq-diagnostics -q check_local_alarms",
		"timeout 5 rabbitmqctl status >/dev/null",
		"curl -f http://localhost:15672",
		"curl -sf -u guest:guest http://localhost:15672/api/health/checks/alarms | grep -q ok",
		"wget --no-verbose --tries=1 --spider http://localhost:15672/",
		"wget -qO- http://guest:guest@127.0.0.1:15672/api/overview",
		"wget -q --spider --user guest --password=guest http://localhost:15672/api/overview",
		"rabbitmqadmin show overview",
		"nc -z localhost 5672",
		"bash -c '</dev/tcp/localhost/5672'",
		"netstat -ltn | grep :5672",
	}
	c.mustRun(checks...)
	if out, err := c.execAs("0", "rabbitmqctl list_users"); err != nil {
		t.Errorf("as root: %v\n%s", err, out)
	}
	// An orphaned process of a health check becomes the node's child, and must be reaped.
	c.mustRun(`pid=$(sleep 0.1 >/dev/null & echo $!); for i in $(seq 200); do test -e /proc/$pid || exit 0; sleep 0.05; done; exit 1`)
	c.stop()

	idle := im.run(t, options{command: []string{"sh", "-c", "echo idle; sleep 100"}})
	idle.awaitOutput("idle")
	for _, check := range checks {
		if _, err := idle.execAs(idle.user, check); err == nil {
			t.Errorf("%s passes without a node", check)
		}
	}
}

// testDataPersists checks that data survives when one volume is mounted at each supported path in turn. It
// repeats this with each path as the first.
func testDataPersists(t *testing.T, im *image) {
	paths := []string{warrenDir, rabbitMQDir, rabbitMQDir + "/mnesia"}
	for i, first := range paths {
		t.Run(first, func(t *testing.T) {
			t.Parallel()
			data := newVolume(t, nodeUID)
			c := im.start(t, options{mounts: map[string]string{first: data}})
			c.mustRun(publishScript, "rabbitmqctl add_user kept secret")
			c.stop()
			for _, path := range []string{first, paths[(i+1)%len(paths)]} {
				c = im.start(t, options{mounts: map[string]string{path: data}})
				c.mustRun(checkMessageScript, "rabbitmqctl list_users | grep kept")
				c.stop()
			}
		})
	}
}

func testTwoDataDirsRefused(t *testing.T, im *image) {
	a, b := newVolume(t, nodeUID), newVolume(t, nodeUID)
	im.start(t, options{mounts: map[string]string{warrenDir: a}}).stop()
	im.start(t, options{mounts: map[string]string{rabbitMQDir: b}}).stop()
	both := options{mounts: map[string]string{warrenDir: a, rabbitMQDir: b}}
	if out, err := im.run(t, both).wait(); err == nil || !strings.Contains(out, rabbitMQDir+"/warren and in "+warrenDir) {
		t.Errorf("want a failure that names both data directories, got %v\n%s", err, out)
	}
	both.env = []string{"WARREN_DATA_DIR=" + warrenDir}
	im.start(t, both).mustRun("rabbitmqctl list_users", "test -e "+warrenDir+"/control.json")
}

func testRabbitMQDataUntouched(t *testing.T, im *image) {
	data := newVolume(t, nodeUID)
	must(t, os.MkdirAll(data+"/mnesia/rabbit@broker/msg_stores", 0o755))
	must(t, os.WriteFile(data+"/mnesia/rabbit@broker.pid", []byte("20"), 0o644))
	runOnHost(t, "chown", "-R", "100:101", data+"/mnesia")
	listing := func() string { return runOnHost(t, "find", data+"/mnesia", "-printf", "%p %U %m %s %C@\n") }
	before := listing()
	c := im.start(t, options{user: "0", mounts: map[string]string{rabbitMQDir: data}})
	c.mustRun(publishScript, "test -e "+rabbitMQDir+"/warren/node.json")
	c.stop()
	if after := listing(); after != before || !strings.Contains(c.stdoutText, "export_definitions") {
		t.Errorf("want RabbitMQ's files unchanged and a hint in the log; before:\n%safter:\n%sthe log:\n%s", before, after, c.stdoutText)
	}
}

func testRootOwnedDataDir(t *testing.T, im *image) {
	data := newVolume(t, 0)
	must(t, os.WriteFile(data+"/notes", nil, 0o644)) // makes the directory non-empty, so that user 999 cannot take it over
	o := options{mounts: map[string]string{rabbitMQDir: data}}
	if out, err := im.run(t, o).wait(); err == nil || !strings.Contains(out, "user 999 may not write to "+rabbitMQDir+": it belongs to root") {
		t.Errorf("want a failure that explains the directory's owner, got %v\n%s", err, out)
	}
	o.user = "0"
	c := im.start(t, o)
	c.mustRun(publishScript, checkUserScript)
	c.stop()

	runOnHost(t, "chown", "-R", "0:0", data) // simulate files left by a node that ran as root
	im.start(t, o).mustRun(checkMessageScript)
}

func testArbitraryUser(t *testing.T, im *image) {
	im.start(t, options{user: "1234", readOnly: true}).mustRun("rabbitmqctl list_users")
	im.start(t, options{user: "1234", readOnly: true, mounts: map[string]string{rabbitMQDir: newVolume(t, 1234)}}).mustRun("rabbitmqctl list_users")
}

func testEntryScripts(t *testing.T, im *image) {
	script := func(text string, env ...string) options {
		return options{command: []string{"sh", "-ec", text}, env: env, mounts: map[string]string{rabbitMQDir: newVolume(t, nodeUID)}}
	}
	c := im.start(t, script(`echo default_user = bob >/etc/rabbitmq/conf.d/20.conf; rabbitmq-plugins enable --offline rabbitmq_management && exec docker-entrypoint.sh rabbitmq-server`))
	c.mustRun("rabbitmqctl list_users | grep bob")
	c.stop()
	im.run(t, script(`(rabbitmqctl wait --timeout 60 $RABBITMQ_PID_FILE; rabbitmqctl add_user bob secret; echo user added) & rabbitmq-server`,
		"RABBITMQ_PID_FILE="+rabbitMQDir+"/mnesia/rabbitmq")).awaitOutput("user added")
	im.start(t, script(`rabbitmq-server -detached; pid=/var/lib/rabbitmq/mnesia/rabbit@$HOSTNAME.pid; rabbitmqctl wait --timeout 60 $pid
		rabbitmqctl add_user bob secret; rabbitmqctl stop $pid; rabbitmq-server`)).mustRun("rabbitmqctl list_users | grep bob")
	if out, err := im.run(t, script(`echo heartbeat = often >/etc/rabbitmq/rabbitmq.conf; rabbitmq-server -detached`)).wait(); err == nil || !strings.Contains(out, "heartbeat") {
		t.Errorf("-detached with an invalid configuration: %v\n%s", err, out)
	}
}

func testWarrenCommands(t *testing.T, im *image) {
	for want, command := range map[string][]string{
		"data_dir = " + rabbitMQDir + "/warren\n": {"server", "--check"},
		"data_dir = /tmp/own\n":                   {"server", "--check", "--data-dir", "/tmp/own"},
		"feature level":                           {"--version"},
		"list_users":                              {"ctl", "--help"},
	} {
		if out, err := im.run(t, options{command: command, mounts: map[string]string{rabbitMQDir: newVolume(t, nodeUID)}}).wait(); err != nil || !strings.Contains(out, want) {
			t.Errorf("%q: %v\n%s", command, err, out)
		}
	}
}

func testMountWithoutProc(t *testing.T, im *image) {
	im.start(t, options{withoutProc: true, mounts: map[string]string{rabbitMQDir: newVolume(t, nodeUID)}}).
		mustRun("rabbitmqctl list_users", "test -e "+rabbitMQDir+"/warren/node.json")
}

func testStartWithoutConfig(t *testing.T, im *image) {
	im.start(t, options{mounts: map[string]string{"/etc/rabbitmq": newVolume(t, 0)}}).stop()
}

func testRabbitmqadmin(t *testing.T, im *image) {
	im.start(t, options{}).mustRun(`set -ex
		rabbitmqadmin declare vhost name=v
		rabbitmqadmin users declare --name bob --password secret --tags administrator
		rabbitmqadmin declare permission vhost=v user=bob 'configure=.*' 'write=.*' 'read=.*'
		admin="/usr/local/bin/rabbitmqadmin -u bob -p secret -V v"
		$admin declare exchange name=x type=topic
		$admin declare queue --name q --type quorum --arguments '{"x-max-length":5}'
		$admin declare binding source=x destination=q 'routing_key=a.#'
		$admin declare policy name=p pattern=q 'definition={"message-ttl":600000}' apply-to=queues
		$admin declare vhost_limit name=max-queues value=10
		echo hello | $admin publish exchange=x routing_key=a.b
		$admin get queue=q | grep hello
		$admin purge queue name=q
		$admin export /tmp/v.json
		$admin delete queue name=q
		$admin import /tmp/v.json
		$admin -f tsv list queues name type policy | grep 'q.quorum.p'
		$admin list bindings | grep 'a.#'
		for kind in exchanges policies consumers vhosts users permissions connections channels nodes; do $admin list $kind; done`)
}

func testLogFile(t *testing.T, im *image) {
	c := im.start(t, options{command: []string{"sh", "-c", "echo log.file = rabbit.log >/etc/rabbitmq/rabbitmq.conf; exec rabbitmq-server"}})
	c.mustRun("test -s /var/log/rabbitmq/rabbit.log")
}

func testNamedVolumes(t *testing.T, im *image) {
	for _, path := range []string{rabbitMQDir, rabbitMQDir + "/mnesia", "/bitnami", "/bitnami/rabbitmq/mnesia", "/opt/bitnami/rabbitmq/.rabbitmq/mnesia"} {
		data := t.TempDir() + "/volume"
		runOnHost(t, "cp", "-a", im.root+path, data) // Docker initializes a new volume in the same way
		c := im.start(t, options{mounts: map[string]string{path: data}})
		c.mustRun("test -e " + path + "/warren/node.json")
		c.stop()
	}
}

func testNotices(t *testing.T, im *image) {
	runOnHost(t, "grep", "-q", "^github.com/hashicorp/raft@", im.root+"/usr/share/licenses/warren/THIRD-PARTY-NOTICES.txt")
}
