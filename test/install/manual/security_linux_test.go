package manual

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

const createUsersSection = "security/access-control.md#create-users"

// tlsConfig returns a client configuration that verifies a node's certificate against the CA created by the
// manual's TLS page.
func (l *lab) tlsConfig(node string) amqp.Config {
	l.t.Helper()
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(l.sh("node1", "cat ca.pem"))) {
		l.t.Fatal("ca.pem has no certificate")
	}
	return amqp.Config{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: node}}
}

func enableTLS(l *lab) {
	l.createCluster()
	l.section(createUsersSection).run("node1")
	enable := l.section("security/tls.md#enable-tls").run("node1")
	issueCertScript := enable.peek()
	enable.run("node1").run(threeNodes...).runInTurn(threeNodes...).run("node2").wantOutput(`Verify return code: 0 \(ok\)`)
	l.must(l.withChannel(workstation, "amqps://app:change-me@10.0.0.1/", l.tlsConfig("node1"), publishTo("orders")))
	for i, name := range threeNodes {
		address := fmt.Sprintf("app:change-me@10.0.0.%d/", i+1)
		l.eventually(func() error {
			return l.withChannel(workstation, "amqps://"+address, l.tlsConfig(name), checkSingleBatch("orders"))
		})
		l.wantError("plain AMQP", l.login(workstation, "amqp://"+address))
		_, err := l.machineByName(workstation).run("curl http://"+name+":15672/readyz", nil)
		l.wantError("plain HTTP from another machine", err)
	}

	// A new node gets its own key, not a copy of node1's.
	l.install("node4")
	add := l.section("operate/clustering.md#add-a-node").run("node4")
	l.sh("node4", "[ ! -e /etc/warren/server.key ]")
	l.sh("node1", strings.Replace(issueCertScript, "node1 node2 node3", "node4", 1))
	add.run("node4")
	l.must(l.withChannel(workstation, "amqps://app:change-me@10.0.0.4/", l.tlsConfig("node4"), publishTo("orders.4")))

	l.sh("node1", issueCertScript+`warren ctl reload_tls
		openssl s_client -connect node1:5671 </dev/null | openssl x509 | cmp - node1.pem`)
	l.section("security/tls.md#renew-certificates").run("node1")
	logInWithCertificate(l)
}

func logInWithCertificate(l *lab) {
	l.section("security/tls.md#log-in-with-a-client-certificate").run("node1")
	pair := []byte(l.sh("node1", `systemctl restart warren; warren ctl -q clear_password app
		openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=app -CA ca.pem -CAkey ca.key -keyout client.key -out client.pem
		cat client.pem client.key`))
	certificate, err := tls.X509KeyPair(pair, pair)
	l.must(err)
	external := l.tlsConfig("node1")
	external.TLSClientConfig.Certificates = []tls.Certificate{certificate}
	external.SASL = []amqp.Authentication{&amqp.ExternalAuth{}}
	l.must(l.withChannel(workstation, "amqps://10.0.0.1/", external, publishTo("orders.new")))
	l.wantError("the cleared password", l.withChannel(workstation, "amqps://app:change-me@10.0.0.1/", l.tlsConfig("node1"), publishTo("orders")))
}

func rotateSecret(l *lab) {
	l.createClusterWithMessages()
	oldSecret := l.sh("node1", "cat /etc/warren/secret")
	rotation := l.section("security/cluster-secret.md#rotate-the-secret").run("node1")
	first := *rotation
	first.run("node1")
	l.awaitScript("node1", "warren ctl status | grep -i '^warning.*warren@node2'")
	rotation.runInTurn("node2", "node3")
	l.awaitScript("node1", "warren ctl status >status; ! grep -i '^warning.*warren@node' status")
	rotation.runInTurn(threeNodes...)
	l.wantCluster(threeNodes...)
	l.wantMessages("node3", guestURL, "orders")
	for _, name := range threeNodes {
		if files := l.sh(name, "cat /etc/warren/secret*"); strings.Contains(files, oldSecret) {
			l.t.Fatalf("%s still has the old secret", name)
		}
		if warnings := l.status(name).Warnings; len(warnings) > 0 {
			l.t.Fatalf("%s has warnings after the rotation: %q", name, warnings)
		}
	}
	l.addNode("node4") // the new node knows only the new secret
	l.wantMessages("node4", guestURL, "orders")
}

func manageUsers(l *lab) {
	const oldPasswordURL, newPasswordURL = "amqp://app:change-me@10.0.0.1/", "amqp://app:new-password@10.0.0.1/"
	l.install("node1")
	l.section("security/access-control.md#passwords").run("node1")
	l.section("security/access-control.md#audit-log").run("node1")
	l.sh("node1", "systemctl restart warren")

	l.section(createUsersSection).run("node1")
	l.wantError("a login as guest", l.login("node1", guestURL))
	l.publish(workstation, oldPasswordURL, "orders")
	l.wantMessages(workstation, oldPasswordURL, "orders")
	l.wantError("app's use of another queue", l.withChannel(workstation, oldPasswordURL, amqp.Config{}, publishTo("invoices")))
	l.sh(workstation, "curl --fail -u admin:change-me http://node1:15672/api/users/app | grep pbkdf2")
	l.section("security/access-control.md#separate-applications-with-vhosts").run("node1")
	l.must(l.login("node1", "amqp://app:change-me@127.0.0.1/shop"))
	l.section("security/access-control.md#permissions").run("node1").wantOutput(`\^orders`, "invoices")
	l.awaitScript("node1", `grep '"who":"app".*"object":"invoices".*"outcome":"refused"' /var/log/warren/audit.json`)

	change := l.section("security/access-control.md#change-a-password-without-downtime").run("node1").wantOutput(`^app\s`)
	l.must(l.login(workstation, oldPasswordURL))
	l.must(l.login(workstation, newPasswordURL))
	change.run("node1")
	l.wantError("the old password", l.login(workstation, oldPasswordURL))
	l.must(l.login(workstation, newPasswordURL))
}
