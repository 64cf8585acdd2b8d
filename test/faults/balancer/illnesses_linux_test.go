package balancer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

// An illness strikes the site's ill node, and returns the function that ends it.
type illness func(*site) (cure func())

var illnesses = map[string]illness{
	"kill":                        kill,
	"freeze":                      freeze,
	"partition-from-nodes":        filter(nemesis.Dropped, linksWithNodes),
	"partition-from-all":          filter(nemesis.Dropped, allLinks),
	"large-packets-from-nodes":    filter(nemesis.DropsLarge, linksWithNodes),
	"large-packets-from-balancer": filter(nemesis.DropsLarge, linkFromBalancer),
	"large-packets-from-all":      filter(nemesis.DropsLarge, allLinks),
	"disk-alarm":                  setLimit("set_disk_free_limit", "900000GB", "1"),
	"memory-alarm":                setLimit("set_vm_memory_high_watermark", "0", "0.6"),
	"descriptors":                 leakConnections,
	"drain":                       drain,
}

func kill(s *site) func() {
	s.Kill(s.ill)
	return func() { s.Start(s.ill) }
}

func freeze(s *site) func() {
	s.Freeze(s.ill)
	return func() { s.Thaw(s.ill) }
}

func drain(s *site) func() {
	s.illNode().MustCtl("drain")
	return func() { s.illNode().MustCtl("revive") }
}

func setLimit(command, exceeded, normal string) illness {
	return func(s *site) func() {
		s.illNode().MustCtl(command, exceeded)
		return func() { s.illNode().MustCtl(command, normal) }
	}
}

func linksWithNodes(s *site) []nemesis.Link { return s.NodeLinks(s.ill) }

func linkFromBalancer(s *site) []nemesis.Link { return []nemesis.Link{{From: balancerHost, To: s.ill}} }

func allLinks(s *site) []nemesis.Link {
	return append(linksWithNodes(s), nemesis.BothDirections(s.ill, balancerHost)...)
}

func filter(verdict nemesis.Verdict, links func(*site) []nemesis.Link) illness {
	return func(s *site) func() {
		s.SetLinks("the illness", verdict, links(s)...)
		return func() { s.SetLinks("the cure", "", links(s)...) }
	}
}

// leakConnections takes the node's descriptors, including those that become free later. It connects as a second
// balancer would, because HAProxy would end a leak of its own clients.
func leakConnections(s *site) func() {
	ctx, cancel := context.WithCancel(s.t.Context())
	config := &tls.Config{ServerName: serverName, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM([]byte(read(s.t, s.path("ca.pem"))))
	leakUntilRefused := func() (count int) {
		for s.connectDirectly(ctx, config) == nil {
			count++
		}
		return count
	}
	count := leakUntilRefused()
	if count < fileLimit/2 {
		s.t.Errorf("the node took only %d connections", count)
	}
	go func() {
		for ctx.Err() == nil {
			leakUntilRefused()
			load.Pause(ctx, 100*time.Millisecond)
		}
	}()
	return cancel
}

// connectDirectly opens a connection to the ill node, which lasts as long as ctx.
func (s *site) connectDirectly(ctx context.Context, config *tls.Config) error {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", s.Address(s.ill)+":5671")
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	_, err = fmt.Fprintf(socket, "PROXY TCP4 %s %s %d 5671\r\n", s.Address(nemesis.Clients), s.Address(s.ill), socket.LocalAddr().(*net.TCPAddr).Port)
	if err != nil {
		return err
	}
	timeout := time.AfterFunc(5*time.Second, func() { socket.Close() })
	defer timeout.Stop()
	login := []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}
	_, err = amqp091.Open(tls.Client(socket, config), amqp091.Config{SASL: login, Vhost: "/", Locale: "en_US"})
	return err
}
