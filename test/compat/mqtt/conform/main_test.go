// Package conform checks a broker against the normative statements of MQTT 3.1.1 and 5.0, with a raw client.
//
// The same cases run on Mosquitto, which checks the cases themselves, on one Warren node, and across three. With the
// build tag external, TestAddresses runs them on the broker at the comma-separated addresses in CONFORM_MQTT. It must
// accept anonymous clients.
package conform

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"warren/internal/longtest"
	"warren/test/harness"
	"warren/test/harness/mqtt"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "32") // the cases mostly wait; the command line overrides this
	os.Exit(harness.Main(m))
}

var (
	allVersions = []mqtt.Version{mqtt.V31, mqtt.V311, mqtt.V5}
	since311    = []mqtt.Version{mqtt.V311, mqtt.V5}
	before5     = []mqtt.Version{mqtt.V31, mqtt.V311}
	only311     = []mqtt.Version{mqtt.V311}
	only5       = []mqtt.Version{mqtt.V5}
)

type testCase struct {
	name     string
	versions []mqtt.Version
	run      func(*tester)
}

// runCases runs all cases whose names match none of the omitted patterns.
func runCases(t *testing.T, addresses []string, omitted ...string) {
	run := func(cases []testCase, parallel bool) {
		for _, c := range cases {
			for _, v := range c.versions {
				name := fmt.Sprintf("%s in %v", c.name, v)
				if slices.ContainsFunc(omitted, func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(name) }) {
					continue
				}
				t.Run(name, func(t *testing.T) {
					if parallel {
						t.Parallel()
					}
					c.run(newTester(t, v, addresses))
				})
			}
		}
	}
	run(exclusiveCases, false)
	run(slices.Concat(timedCases, connectCases, publishCases, subscribeCases, retainedCases, willCases, limitCases, sharedCases, sessionCases, malformedCases()), true)
}

func TestOneNode(t *testing.T) { runCases(t, startWarren(t, 1)) }

func TestThreeNodes(t *testing.T) { runCases(t, startWarren(t, 3)) }

func TestMosquitto(t *testing.T) {
	longtest.Require(t, "starts Mosquitto")
	if _, err := exec.LookPath("mosquitto"); err != nil {
		t.Skip("needs mosquitto; on Debian: apt-get install mosquitto")
	}
	address := harness.FreeAddress(t)
	host, port, _ := net.SplitHostPort(address)
	config := writeConfig(t, "listener %s %s\nallow_anonymous true\nqueue_qos0_messages true\nallow_duplicate_messages true\nset_tcp_nodelay true\nlog_dest none\n", port, host)
	server := exec.CommandContext(t.Context(), "mosquitto", "-c", config)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() }) // the end of the context kills it
	harness.Await(t, "Mosquitto listens", func() bool {
		socket, err := net.Dial("tcp", address)
		return err == nil && socket.Close() == nil
	}, nil)
	runCases(t, []string{address}, mosquittoDeviations...)
}

// mosquittoDeviations matches the cases in which Mosquitto 2.0.11 departs from the specification.
var mosquittoDeviations = []string{
	"invalid packet: (PINGREQ|PINGRESP|SUBACK|UNSUBACK|(PUBACK|PUBREC|PUBCOMP) with flag|PUB... with (a|an unknown) reason)",
	"invalid packet: (PUBLISH with (DUP|a subscription ID)|.*share|a payload format|a wildcard in the response topic)",
	"invalid first packet: authentication data",
	"a takeover is reported",
	"another member gets",
	"a client above the server's receive maximum",
	"the client's packet size includes the fixed header",
	"a discarded message frees",
	"a QoS 2 delivery counts until PUBCOMP",
	"a resumed session keeps to a lower receive maximum",
	"a shared subscription gets no retained messages",
	"(a clean start|the end of a transient session) ends the will's delay",
	"DISCONNECT with an error publishes the will",
}

func startWarren(t *testing.T, nodes int) (addresses []string) {
	cluster := harness.New(t, nodes)
	for i := range nodes {
		addresses = append(addresses, harness.FreeAddress(t))
		node := cluster.Node(i + 1)
		if node.Flags("--config", writeConfig(t, "mqtt.listeners.tcp.1 = %s\n", addresses[i])); nodes == 1 {
			node.Flags("--join", "")
		}
		node.Start()
	}
	cluster.WaitReady()
	return addresses
}

func writeConfig(t *testing.T, format string, args ...any) string {
	path := filepath.Join(t.TempDir(), "broker.conf")
	if err := os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}
