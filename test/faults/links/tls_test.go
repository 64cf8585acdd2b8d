package links

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/node/certificate"
	"warren/test/harness"
	"warren/test/harness/client"
)

func TestShovelClientCertificateAuth(t *testing.T) {
	node, uri := startWithTLS(t)
	received := startConsumer(t, node.URL())
	setShovel(node, uri+"&cacertfile=ca.pem")
	stop := startPublisher(t, node.URL(), 0)
	received.awaitCount(t, 100)
	sent := stop()
	received.awaitCount(t, sent)
	received.checkExactlyOnce(t, sent)
}

func TestShovelRejectsUntrustedCA(t *testing.T) {
	node, uri := startWithTLS(t)
	setShovel(node, uri+"&cacertfile=other.pem")
	var status string
	harness.Await(t, "the shovel's status reports the untrusted certificate", func() bool {
		status, _ = node.Ctl("shovel_status", "--formatter", "json")
		return strings.Contains(status, "certificate signed by unknown authority")
	}, func() string { return status })
}

// startWithTLS starts a node whose TLS listener requires a client certificate. The returned URI uses guest's
// certificate and specifies no CA.
func startWithTLS(t *testing.T) (node *harness.Node, uri string) {
	dir, port := t.TempDir(), harness.BasePort(t, 1)
	inDir := func(name string) string { return filepath.Join(dir, name) }
	authority := must(certificate.NewAuthority("ours"))
	must(0, authority.Write(inDir("ca.pem")))
	must(0, must(certificate.NewAuthority("other")).Write(inDir("other.pem")))
	must(0, authority.Issue("server", []string{"127.0.0.1"}, certificate.Pair{CertFile: inDir("server.pem"), KeyFile: inDir("server.key")}))
	must(0, authority.Issue("guest", nil, certificate.Pair{CertFile: inDir("guest.pem"), KeyFile: inDir("guest.key")}))
	must(0, os.WriteFile(inDir("warren.conf"), fmt.Appendf(nil, `
listeners.ssl.default = 127.0.0.1:%[2]d
ssl_options.cacertfile = %[1]s/ca.pem
ssl_options.certfile = %[1]s/server.pem
ssl_options.keyfile = %[1]s/server.key
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = true
ssl_cert_login_from = common_name
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
links.files_dir = %[1]s
`, dir, port), 0o600))
	cluster := harness.Start(t, 1, "--join", "", "--config", inDir("warren.conf"))
	awaitLinkSupport(t, cluster)
	must(client.Channel(t, cluster.Node(1).URL()).QueueDeclare("in", true, false, false, false, nil))
	return cluster.Node(1), fmt.Sprintf("amqps://127.0.0.1:%d?auth_mechanism=external&certfile=guest.pem&keyfile=guest.key", port)
}
