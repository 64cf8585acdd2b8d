package ctl

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"warren/node/certificate"
	"warren/node/settings"
	"warren/test/harness"
)

func TestListenersReportsAllProtocols(t *testing.T) {
	dir := t.TempDir()
	authority, err := certificate.NewAuthority("test")
	pair := certificate.Pair{CertFile: filepath.Join(dir, "cert.pem"), KeyFile: filepath.Join(dir, "key.pem")}
	if err == nil {
		err = authority.Issue("localhost", []string{"127.0.0.1"}, pair)
	}
	if err != nil {
		t.Fatal(err)
	}
	ports := map[string]string{} // maps each protocol to its port
	allocateAddress := func(protocol string) string {
		address := harness.FreeAddress(t)
		_, ports[protocol], _ = net.SplitHostPort(address)
		return address
	}
	startNode(t, dir, func(c *settings.Config) {
		c.MetricsListen = allocateAddress("http/prometheus")
		c.AMQPTLS.Listen, c.AMQPTLS.Pairs = allocateAddress("amqp/ssl"), []certificate.Pair{pair}
		c.HTTPTLS.Listen, c.HTTPTLS.Pairs = allocateAddress("https"), []certificate.Pair{pair}
	})
	(&ctlStep{"-q await_startup", 0, ""}).check(t, dir)
	out, _, _ := runCtl(t, "", "--data-dir", dir, "listeners")
	for protocol, port := range ports {
		if !strings.Contains(out, "port: "+port+", protocol: "+protocol+", purpose: ") {
			t.Errorf("the %s listener on port %s is missing from\n%s", protocol, port, out)
		}
		if _, exit, errText := runCtl(t, "", "--data-dir", dir, "-q", "check_port_listener", port); exit != 0 {
			t.Errorf("%s: %s", protocol, errText)
		}
	}
}
