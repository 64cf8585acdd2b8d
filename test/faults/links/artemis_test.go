package links

import (
	"crypto/rand"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// artemis is a process of ActiveMQ Artemis that listens only on a loopback address.
type artemis struct {
	t            *testing.T
	dir, address string
	process      *exec.Cmd
}

func startArtemis(t *testing.T) *artemis {
	home := os.Getenv("ARTEMIS_HOME")
	if home == "" {
		t.Skip("needs ARTEMIS_HOME")
	}
	a := &artemis{t: t, dir: t.TempDir(), address: harness.FreeAddress(t)}
	host, port, _ := net.SplitHostPort(a.address)
	out, err := exec.Command(filepath.Join(home, "bin", "artemis"), "create", a.dir, "--silent", "--nio", "--no-autotune", "--no-web",
		"--user", "link", "--password", "secret", "--require-login", "--host", host, "--default-port", port, "--queues", "existing",
		"--no-amqp-acceptor", "--no-mqtt-acceptor", "--no-stomp-acceptor", "--no-hornetq-acceptor").CombinedOutput()
	if err != nil {
		t.Fatalf("artemis create: %v\n%s", err, out)
	}
	t.Cleanup(a.kill)
	a.start()
	return a
}

func (a *artemis) start() {
	a.process = exec.Command(filepath.Join(a.dir, "bin", "artemis"), "run")
	a.process.Env = append(os.Environ(), "JAVA_ARGS=-Xmx512M -XX:TieredStopAtLevel=1 -Dbrokerconfig.maxDiskUsage=100")
	must(0, a.process.Start())
	harness.Await(a.t, "Artemis listens", func() bool {
		nc, err := net.Dial("tcp", a.address)
		return err == nil && nc.Close() == nil
	}, func() string {
		log, _ := os.ReadFile(filepath.Join(a.dir, "log", "artemis.log"))
		return string(log)
	})
}

func (a *artemis) kill() {
	_ = a.process.Process.Kill()
	_ = a.process.Wait() // reports the signal
}

func (a *artemis) uri() string { return "amqp://link:secret@" + a.address + "?sasl=plain" }

// newPeer returns an address that Artemis creates on its first use. kind is queue or topic.
func (a *artemis) newPeer(kind string) peer {
	return peer{uri: a.uri(), address: rand.Text(), capabilities: []string{kind}}
}

func TestAMQP10ShovelWithArtemis(t *testing.T) {
	a := startArtemis(t)
	testPeer(t, func(*testing.T) peer { return a.newPeer("queue") })

	t.Run("an existing queue needs no capability", func(t *testing.T) {
		testMessagesStayWhole(t, peer{uri: a.uri(), address: "existing"})
	})

	t.Run("Artemis is killed", func(t *testing.T) {
		c := startRoundTrip(t, 1, a.newPeer("queue"))
		received, stop := startConsumer(t, c.Node(1).URL()), startPublisher(t, c.Node(1).URL(), 0)
		received.awaitCount(t, 500)
		a.kill()
		sent := stop()
		a.start()
		received.awaitCount(t, sent)
	})

	t.Run("a topic keeps messages while the shovel is stopped", func(t *testing.T) {
		topic := a.newPeer("topic")
		c := startRoundTrip(t, 1, topic)
		topic.shovelFrom(c, "amqp:///missing")
		awaitShovelStatus(t, c.Node(1), "cannot connect to the destination")
		must(0, client.Channel(t, c.Node(1).URL()).Publish("", "in", false, false, amqp091.Publishing{}))
		awaitForwarded(t, c, 1)
		topic.shovelFrom(c, "amqp://")
		startConsumer(t, c.Node(1).URL()).awaitCount(t, 1)
	})
}
