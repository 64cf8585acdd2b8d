package costs

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"warren/amqp/client"
	"warren/node/certificate"
	"warren/test/harness"
)

const nodes = 3

// cluster runs one build.
type cluster struct {
	*harness.Cluster
	name      string
	addresses [nodes]string
	tls       *tls.Config // nil unless SECURE is set
}

func startCluster(t *testing.T, name, exe string) *cluster {
	c := &cluster{Cluster: harness.New(t, nodes, "--log-level", "warning"), name: filepath.Base(name)}
	for i := range nodes {
		c.addresses[i] = c.Node(i + 1).AMQP()
	}
	if os.Getenv("SECURE") != "" {
		c.secure(t)
	}
	for i := range nodes {
		c.Node(i + 1).SetExe(exe)
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	return c
}

// secure gives the nodes a cluster secret and TLS listeners.
func (c *cluster) secure(t *testing.T) {
	dir := t.TempDir()
	secret, authorityFile := filepath.Join(dir, "secret"), filepath.Join(dir, "ca.pem")
	server := certificate.Pair{CertFile: filepath.Join(dir, "server.pem"), KeyFile: filepath.Join(dir, "server.key")}
	authority, err := certificate.NewAuthority("benchmark")
	must(t, err)
	must(t, authority.Write(authorityFile))
	must(t, authority.Issue("server", []string{"localhost"}, server))
	must(t, os.WriteFile(secret, []byte(rand.Text()), 0o600))
	pem, err := os.ReadFile(authorityFile)
	must(t, err)
	c.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	c.tls.RootCAs.AppendCertsFromPEM(pem)

	const format = "cluster.secret_file = %s\nlisteners.ssl.default = %s\nssl_options.certfile = %s\nssl_options.keyfile = %s\n"
	for i := range nodes {
		c.addresses[i] = harness.FreeAddress(t)
		config := filepath.Join(dir, fmt.Sprintf("%d.conf", i))
		must(t, os.WriteFile(config, fmt.Appendf(nil, format, secret, c.addresses[i], server.CertFile, server.KeyFile), 0o600))
		c.Node(i+1).Flags("--config", config)
	}
}

// openChannel connects to a node, counted round robin.
func (c *cluster) openChannel(t *testing.T, node int) *client.Channel {
	socket, err := net.Dial("tcp", c.addresses[node%nodes])
	must(t, err)
	if c.tls != nil {
		socket = tls.Client(socket, c.tls)
	}
	conn, err := client.Open(t.Context(), socket, client.Config{VHost: "/", User: "guest", Password: "guest", Ordinary: true})
	must(t, err)
	t.Cleanup(conn.Close)
	ch, err := conn.Channel(t.Context())
	must(t, err)
	return ch
}

func (c *cluster) declareIdleQueues(t *testing.T, count int) {
	if count == 0 {
		return
	}
	queues := make([]map[string]any, count)
	for i := range queues {
		queues[i] = map[string]any{"name": fmt.Sprint("idle-", i), "vhost": "/", "durable": true}
	}
	definitions, err := json.Marshal(map[string]any{"queues": queues})
	must(t, err)
	file := filepath.Join(t.TempDir(), "definitions.json")
	must(t, os.WriteFile(file, definitions, 0o600))
	c.Node(1).MustCtl("import_definitions", file)
}

// usage holds the counters of all nodes at one time.
type usage struct {
	at                  time.Time
	cpu                 time.Duration
	wakeUps, diskWrites int64
}

func (c *cluster) readUsage() usage {
	u := usage{at: time.Now(), diskWrites: harness.DiskWrites()}
	for i := range nodes {
		s := harness.SchedulingOf(c.Node(i + 1).PID())
		u.cpu += s.Running
		u.wakeUps += s.Switches
	}
	return u
}
