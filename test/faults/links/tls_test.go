package links

import (
	"fmt"
	"net/http"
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

func TestAMQP10ShovelUsesTLS(t *testing.T) {
	server, dir, address := startTLSPeer(t)
	c := harness.Start(t, 1, "--join", "", "--config", writeFile(t, fmt.Sprintf(`
amqp10_client.ssl_options.cacertfile = %[1]s/ca.pem
links.files_dir = %[1]s
`, dir)))
	uri := "amqps://" + address + "?sasl=external&certfile=guest.pem&keyfile=guest.key&versions=tlsv1.1,tlsv1.2"
	peer{uri: uri + "&cacertfile=other.pem", address: "/queues/in"}.shovelTo(c)
	awaitShovelStatus(t, c.Node(1), "certificate signed by unknown authority")
	peer{uri: uri, address: "/queues/in"}.shovelTo(c)
	awaitOwnerOf(t, c, "to")
	if got := must(server.Ctl("list_connections", "auth_mechanism", "ssl_protocol")); !strings.Contains(got, "EXTERNAL\ttlsv1.2") {
		t.Errorf("the server's connections: %s", got)
	}
}

func TestShovelRejectsUntrustedCA(t *testing.T) {
	node, uri := startWithTLS(t)
	setShovel(node, uri+"&cacertfile=other.pem")
	awaitShovelStatus(t, node, "certificate signed by unknown authority")
}

func TestDisabledServerNameStillVerifiesChain(t *testing.T) {
	node, uri := startWithTLS(t)
	uri = strings.Replace(uri, "127.0.0.1", "localhost", 1) // the certificate does not have this name
	setShovel(node, uri+"&cacertfile=other.pem&server_name_indication=disable")
	awaitShovelStatus(t, node, "certificate signed by unknown authority")
	setShovel(node, uri+"&cacertfile=ca.pem")
	awaitShovelStatus(t, node, "wanted to match localhost")
	setShovel(node, uri+"&cacertfile=ca.pem&server_name_indication=disable")
	awaitShovelStatus(t, node, `"running"`)
}

func TestFilesOfDefinitionsWorkOnEveryNode(t *testing.T) {
	_, dir, address := startTLSPeer(t)
	uri := fmt.Sprintf("amqps://%s?auth_mechanism=external&cacertfile=%[2]s/ca.pem&certfile=%[2]s/guest.pem&keyfile=%[2]s/guest.key", address, dir)
	definitions := writeFile(t, fmt.Sprintf(`{"parameters": [{"component": "shovel", "vhost": "/", "name": "s", "value": %s}]}`, shovelTo(uri)))
	c := harness.Start(t, 3)
	c.Node(3).Stop()
	c.Node(3).Env("WARREN_LOAD_DEFINITIONS=" + definitions)
	c.Node(3).Start()
	c.WaitReady()
	c.Node(3).Stop()
	c.Node(1).Stop()
	c.Node(1).Start()
	awaitShovelOwner(t, c)

	if got := putAsPolicymaker(t, c.Node(1), uri); got != http.StatusBadRequest {
		t.Errorf("a policymaker's shovel with the operator's key: got status %d, want 400", got)
	}
}

func TestDefaultCertificateIsForAdministrators(t *testing.T) {
	_, dir, address := startTLSPeer(t)
	c := harness.Start(t, 1, "--join", "", "--config", writeFile(t, fmt.Sprintf(`
amqp_client.ssl_options.cacertfile = %[1]s/ca.pem
amqp_client.ssl_options.certfile = %[1]s/guest.pem
amqp_client.ssl_options.keyfile = %[1]s/guest.key
links.allowed_hosts = %[2]s
`, dir, address)))
	uri := "amqps://" + address + "?auth_mechanism=external"
	setShovel(c.Node(1), uri)
	awaitShovelOwner(t, c)

	if got := putAsPolicymaker(t, c.Node(1), uri); got != http.StatusNoContent {
		t.Fatalf("got status %d, want 204", got)
	}
	awaitShovelStatus(t, c.Node(1), "the link has no client certificate")
}

// putAsPolicymaker replaces the shovel as a user who is no administrator, and returns the HTTP status.
func putAsPolicymaker(t *testing.T, n *harness.Node, destURI string) int {
	must(n.Ctl("add_user", "maker", "secret"))
	must(n.Ctl("set_user_tags", "maker", "policymaker"))
	must(n.Ctl("set_permissions", "maker", ".*", ".*", ".*"))
	request := must(http.NewRequest(http.MethodPut, n.HTTP()+"/api/parameters/shovel/%2F/s", strings.NewReader(`{"value": `+shovelTo(destURI)+`}`)))
	request.SetBasicAuth("maker", "secret")
	request.Header.Set("Content-Type", "application/json")
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	return response.StatusCode
}

func awaitShovelStatus(t *testing.T, n *harness.Node, text string) {
	t.Helper()
	var status string
	harness.Await(t, "the shovel's status contains "+text, func() bool {
		status, _ = n.Ctl("shovel_status", "--formatter", "json")
		return strings.Contains(status, text)
	}, func() string { return status })
}

func writeFile(t *testing.T, text string) (path string) {
	path = filepath.Join(t.TempDir(), "warren.conf")
	must(0, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// startWithTLS is like startTLSPeer. The returned URI uses guest's certificate and specifies no CA.
func startWithTLS(t *testing.T) (node *harness.Node, uri string) {
	node, _, address := startTLSPeer(t)
	return node, "amqps://" + address + "?auth_mechanism=external&certfile=guest.pem&keyfile=guest.key"
}

// startTLSPeer starts a node whose TLS listener requires a client certificate. dir holds the files.
func startTLSPeer(t *testing.T) (node *harness.Node, dir, address string) {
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
	must(client.Channel(t, cluster.Node(1).URL()).QueueDeclare("in", true, false, false, false, nil))
	return cluster.Node(1), dir, fmt.Sprintf("127.0.0.1:%d", port)
}
