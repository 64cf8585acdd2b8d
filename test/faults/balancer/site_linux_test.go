package balancer

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"warren/node/certificate"
	"warren/test/harness"
	"warren/test/harness/client"
	"warren/test/harness/nemesis"
)

const (
	shippedFile  = "../../../deploy/haproxy/haproxy.cfg"
	nodeCount    = 3
	balancerHost = nodeCount + 1 // the testbed's unused host
	fileLimit    = 512
	serverName   = "broker.test"
)

// site is three nodes, HAProxy and its clients, on five hosts.
type site struct {
	*nemesis.Testbed
	t       *testing.T
	dir     string
	clients *clients
	ill     int // the number of the node that falls ill
}

func startSite(t *testing.T) *site {
	exe := harness.Binary(t)
	_, err := exec.LookPath("haproxy")
	if err != nil {
		t.Skip("haproxy is not installed; on Debian: apt-get install haproxy")
	}
	err = exec.Command(python(), "-c", "import pika").Run()
	if err != nil {
		t.Skip("Python lacks pika; run ./test.sh haproxy")
	}
	s := &site{t: t, dir: t.TempDir()}
	s.startNodes(exe)
	s.startHAProxy()
	s.clients = startClients(t, s.Address(balancerHost), s.path("ca.pem"))
	s.ill = s.Cluster.Leader(1, "jobs0")
	return s
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) illNode() *harness.Node { return s.Cluster.Node(s.ill) }

func (s *site) startNodes(exe string) {
	pair := certificate.Pair{CertFile: s.path("server.pem"), KeyFile: s.path("server.key")}
	authority, err := certificate.NewAuthority("test")
	must(s.t, err)
	must(s.t, authority.Write(s.path("ca.pem")))
	must(s.t, authority.Issue(serverName, []string{serverName}, pair))
	script := fmt.Appendf(nil, "#!/bin/sh\nulimit -n %d && exec '%s' \"$@\"\n", fileLimit, exe)
	must(s.t, os.WriteFile(s.path("warren"), script, 0o700))
	must(s.t, os.WriteFile(s.path("warren.conf"), []byte("proxy_protocol = true\n"), 0o600))
	s.Testbed = nemesis.NewTestbedOf(s.t, s.path("warren"), nodeCount, "--config", s.path("warren.conf"), "--amqps-listen", ":5671",
		"--tls-cert", pair.CertFile, "--tls-key", pair.KeyFile, "--metrics-listen", ":15692", "--disk-ballast", "1MiB")
}

// startHAProxy runs the shipped file unchanged. The process has an /etc/hosts of its own, with the nodes' names.
func (s *site) startHAProxy() {
	var hosts []byte
	for _, i := range s.AllNodes() {
		hosts = fmt.Appendf(hosts, "%s node%d\n", s.Address(i), i)
	}
	must(s.t, os.WriteFile(s.path("hosts"), hosts, 0o644))
	log, err := os.Create(s.path("haproxy.log"))
	must(s.t, err)
	defer log.Close()
	// HAProxy changes its user, which cancels the signal at its parent's death. The shell is the first process of a
	// PID namespace, so HAProxy ends with it.
	cmd := s.Command(balancerHost, "unshare", "--mount", "--pid", "--kill-child", "sh", "-c",
		`mount --bind "$0" /etc/hosts && haproxy -dW -db -f "$1"; exit`, s.path("hosts"), shippedFile)
	cmd.Stdout, cmd.Stderr = log, log
	start(s.t, cmd)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Logf("HAProxy's log:\n%s", s.haproxyLog())
		}
	})
	harness.Await(s.t, "HAProxy listens", func() bool {
		conn, err := net.Dial("tcp", s.Address(balancerHost)+":5671")
		return err == nil && conn.Close() == nil
	}, s.haproxyLog)
}

func (s *site) haproxyLog() string { return read(s.t, s.path("haproxy.log")) }

// clientsOfIllNode returns their names. It checks that all clients use TLS, and are listed with their own address.
func (s *site) clientsOfIllNode() (names []string) {
	var connections []struct {
		Name string `json:"user_provided_name"`
		Host string `json:"peer_host"`
		Node string
		SSL  bool
	}
	api := s.illNode().Site()
	client.Guest(api.URL).WithClient(api.Web).Decode(s.t, http.StatusOK, http.MethodGet, "/api/connections", nil, &connections)
	for _, c := range connections {
		if c.Name == "" {
			continue
		}
		if !c.SSL || c.Host != s.Address(nemesis.Clients) {
			s.t.Fatalf("a connection lacks TLS or its client's address: %+v", c)
		}
		if strings.HasSuffix(c.Node, s.illNode().Name()) {
			names = append(names, c.Name)
		}
	}
	return names
}

func (s *site) awaitNewClientOnIllNode() {
	harness.Await(s.t, "the node gets clients again", func() bool {
		s.Pause(listPeriod)
		return slices.Contains(s.clientsOfIllNode(), webClient)
	}, nil)
}

// start starts a command that has the test's context.
func start(t *testing.T, cmd *exec.Cmd) {
	runtime.LockOSThread() // the process ends with this thread at the latest
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed
}

func read(t *testing.T, path string) string {
	content, err := os.ReadFile(path)
	must(t, err)
	return string(content)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
