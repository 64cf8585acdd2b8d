package lifecycle

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/node"
	"warren/node/listener"
	"warren/node/nodetest"
	"warren/node/settings"
)

const ownName = "rabbit.warren.invalid."

// fakeDNS resolves every name to 127.0.0.1 while knowsName is set.
type fakeDNS struct {
	knowsName atomic.Bool
}

// installDNS replaces the process's resolver, so its test must not be parallel.
func installDNS(t *testing.T) *fakeDNS {
	dns, system := &fakeDNS{}, net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go dns.answer(server)
		return client, nil
	}}
	t.Cleanup(func() { net.DefaultResolver = system })
	return dns
}

// answer responds to one query, in the framing of DNS over TCP.
func (d *fakeDNS) answer(conn net.Conn) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil {
		return
	}

	const headerBytes, typeA, noSuchName = 12, 1, 3
	nameEnd := headerBytes + strings.IndexByte(string(query[headerBytes:]), 0) + 1
	response := query[:nameEnd+4]
	response[2], response[3], response[11] = 0x85, 0x80, 0 // an authoritative response without additional records
	switch {
	case !d.knowsName.Load():
		response[3] |= noSuchName
	case query[nameEnd+1] == typeA:
		response[7] = 1
		response = append(response, 0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
	}
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}

var ownNameUses = map[string]func(*settings.Config){
	"advertised":       func(cfg *settings.Config) { cfg.ClusterAdvertise = ownName + ":25672" },
	"cluster listener": func(cfg *settings.Config) { cfg.ClusterListen = ownName + ":0" },
	"AMQP listener":    func(cfg *settings.Config) { cfg.AMQPListen = ownName + ":0" },
	"HTTP listener":    func(cfg *settings.Config) { cfg.HTTPListen = ownName + ":0" },
}

func TestMemberWaitsForItsOwnName(t *testing.T) {
	dns := installDNS(t)
	for name, use := range ownNameUses {
		t.Run(name, func(t *testing.T) {
			cfg := nodetest.SingleNodeConfig(t, "a")
			nodetest.Start(t, cfg).AwaitReady().Stop()
			cfg.MetricsListen = "127.0.0.1:0"
			use(&cfg)
			dns.knowsName.Store(false)
			if _, err := node.Check(cfg); err == nil {
				t.Error("the check accepts a name that does not resolve")
			}

			ctx, stop := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer stop()
			if err := node.Run(ctx, cfg, nodetest.NewLog(t)); err != nil {
				t.Fatalf("a node that is stopped while it waits returns %v", err)
			}

			n := startWaiting(t, cfg)
			awaitResponse(t, n, listener.Metrics, "/readyz", "waiting for its own name")
			awaitResponse(t, n, listener.Metrics, "/healthz", `"ok"`)
			dns.knowsName.Store(true)
			n.AwaitReady()
			awaitResponse(t, n, listener.HTTP, "/readyz", `"ok"`)
			n.ExpectCtl("Ping succeeded", "ping")
			n.AMQP = n.PortAddress(listener.AMQP, 0)
			nodetest.Declare(t, n.Channel(), "q")
		})
	}
}

func TestCtlStopsAMemberThatWaitsForAListenersName(t *testing.T) {
	installDNS(t)
	cfg := nodetest.SingleNodeConfig(t, "a")
	nodetest.Start(t, cfg).AwaitReady().Stop()
	cfg.AMQPListen = ownName + ":0"

	n := startWaiting(t, cfg)
	awaitResponse(t, n, listener.HTTP, "/readyz", "waiting for its own name")
	n.ExpectCtl("Ping succeeded", "ping")
	_, err := n.RunCtl("stop", nil)
	nodetest.MustSucceed(t, err)
	nodetest.Await(t, "the node to exit", func() bool { return len(n.RunErr) > 0 })
}

// startWaiting is nodetest.Start for a node that cannot open all of its ports yet.
func startWaiting(t *testing.T, cfg settings.Config) *nodetest.Node {
	t.Helper()
	built := make(chan *node.Parts, 1)
	ctx, cancel := context.WithCancel(context.Background())
	hook := func(parts *node.Parts) error {
		built <- parts
		return nil
	}
	n := &nodetest.Node{T: t, Cancel: cancel, RunErr: make(chan error, 1)}
	log := nodetest.NewLog(t)
	go func() { n.RunErr <- node.RunWithHook(ctx, cfg, log, hook) }()
	t.Cleanup(n.Stop)

	nodetest.Await(t, "the node to be built", func() bool { return len(built) > 0 })
	n.Parts = <-built
	return n
}

// awaitResponse waits until the response for a path on one of the node's ports contains want.
func awaitResponse(t *testing.T, n *nodetest.Node, use listener.Use, path, want string) {
	t.Helper()
	nodetest.Await(t, path+" to contain "+want, func() bool {
		response, err := http.Get("http://" + n.PortAddress(use, 0) + path)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return strings.Contains(string(body), want)
	})
}

func TestNewNodeRejectsAnOwnNameThatDoesNotResolve(t *testing.T) {
	installDNS(t)
	for name, use := range ownNameUses {
		cfg := nodetest.SingleNodeConfig(t, "a")
		use(&cfg)
		ctx, stop := context.WithTimeout(t.Context(), nodetest.WaitTimeout)
		err := node.Run(ctx, cfg, nodetest.NewLog(t))
		stop()
		if _, ok := errors.AsType[*net.DNSError](err); !ok {
			t.Errorf("%s: got %v, want the resolver's error", name, err)
		}
	}
}
