package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"warren/amqp"
	v10 "warren/amqp/v10"
	poll "warren/cluster/await"
	"warren/frontend"
	"warren/frontend/stomp"
	"warren/frontend/stream"
	"warren/frontend/websocket"
	"warren/management/api"
	"warren/node/listener"
	"warren/node/plugins"
	"warren/node/settings"
	"warren/node/streams"
)

// clientListener describes one kind of client port.
type clientListener struct {
	use           listener.Use
	name, tlsName string // RabbitMQ's protocol names in listener lists
	protocol      func(*Node) frontend.Protocol
	sharesWith    listener.Use                                      // if set, one Protocol serves the ports of both uses
	wrap          func(*settings.Config, net.Listener) net.Listener // adds a transport above TLS; may be nil
	// plugin opens and closes the ports while the node runs, and adopt copies their settings. Both are
	// unset for a protocol that is no plugin.
	plugin string
	adopt  func(c, from *settings.Config)
}

// clientListeners lists the client protocols. No other code in this package enumerates them.
var clientListeners = []clientListener{
	{use: listener.AMQP, name: "amqp", tlsName: "amqp/ssl", protocol: amqpProtocol},
	{use: listener.STOMP, name: "stomp", tlsName: "stomp/ssl", protocol: stompProtocol,
		plugin: plugins.STOMP, adopt: func(c, from *settings.Config) { c.STOMP = from.STOMP }},
	{use: listener.WebSTOMP, name: "http/web-stomp", tlsName: "https/web-stomp", protocol: stompProtocol, wrap: wrapWebSTOMP,
		plugin: plugins.WebSTOMP, adopt: func(c, from *settings.Config) { c.WebSTOMP, c.STOMP.Config = from.WebSTOMP, from.STOMP.Config }},
	{use: listener.WebAMQP, name: "http/web-amqp", tlsName: "https/web-amqp", protocol: amqpProtocol, wrap: wrapWebAMQP},
	{use: listener.Stream, name: "stream", tlsName: "stream/ssl", protocol: streamProtocol,
		plugin: plugins.Stream, adopt: func(c, from *settings.Config) { c.Stream = from.Stream }},
	{use: listener.MQTT, name: "mqtt", tlsName: "mqtt/ssl", protocol: mqttProtocol,
		plugin: plugins.MQTT, adopt: func(c, from *settings.Config) { c.MQTT = from.MQTT }},
	{use: listener.WebMQTT, name: "http/web-mqtt", tlsName: "https/web-mqtt", protocol: mqttProtocol, sharesWith: listener.MQTT, wrap: wrapWebMQTT,
		plugin: plugins.WebMQTT, adopt: func(c, from *settings.Config) { c.WebMQTT, c.MQTT = from.WebMQTT, from.MQTT }},
}

func amqpProtocol(n *Node) frontend.Protocol {
	return frontend.ChooseByHeader(amqp091Protocol(n), amqp10Protocol(n))
}

func amqp10Protocol(n *Node) frontend.Alternative {
	return v10.New(func() v10.Config {
		c := n.liveCfg.Load()
		a := c.AMQP10
		return v10.Config{
			Refusal:     n.broker.View().PassiveError(),
			ClusterName: n.reporter.UniqueClusterName, DefaultVHost: c.DefaultVHost, FrameMax: c.FrameMax, FirstFrameMax: c.FirstFrameMax, Heartbeat: heartbeat(c.HeartbeatSeconds),
			SessionMax: a.SessionMax, LinkMax: a.LinkMax, MaxIncomingWindow: a.MaxIncomingWindow, MaxLinkCredit: a.MaxLinkCredit, PermitAddressV1: a.PermitAddressV1,
		}
	})
}

func amqp091Protocol(n *Node) frontend.Protocol {
	return amqp.New(func() amqp.Config {
		c := n.liveCfg.Load()
		return amqp.Config{
			ClusterName: n.reporter.UniqueClusterName, FrameMax: c.FrameMax, FirstFrameMax: c.FirstFrameMax, ChannelMax: c.ChannelMax, Mechanisms: c.Mechanisms,
			Heartbeat: heartbeat(c.HeartbeatSeconds), Lineage: n.cluster.Lineage(),
			CheckAvailable: n.broker.CheckAvailable,
		}
	})
}

// heartbeat converts HeartbeatSeconds to amqp.Config.Heartbeat, which is negative for none.
func heartbeat(seconds uint16) time.Duration { return cmp.Or(time.Duration(seconds)*time.Second, -1) }

func stompProtocol(n *Node) frontend.Protocol { return stomp.New(n.liveCfg.Load().STOMP.Config) }

func streamProtocol(n *Node) frontend.Protocol {
	p := stream.New(n.liveCfg.Load().Stream.Config, n.reporter.UniqueClusterName)
	p.Peers = n.streamDirectory.Peers
	return p
}

// streamAddresses returns the addresses to which other nodes may send stream clients.
func (n *Node) streamAddresses() streams.Advertised {
	addresses := streams.Advertised{Name: n.cfg.Name}
	if !n.serving.Load() || n.maintenance.Reason() != nil {
		return addresses
	}
	for _, l := range n.ports.For(listener.Stream) {
		if addr, ok := l.Addr().(*net.TCPAddr); ok {
			addresses.Add(n.liveCfg.Load().Stream.Config, l.TLS != nil, addr.Port)
		}
	}
	return addresses
}

func wrapWebSTOMP(c *settings.Config, ln net.Listener) net.Listener {
	o := c.WebSTOMP.Options
	o.Subprotocols = []string{"v12.stomp", "v11.stomp", "v10.stomp"}
	return websocket.NewListener(ln, o)
}

func wrapWebAMQP(c *settings.Config, ln net.Listener) net.Listener {
	o := c.WebAMQP.Options
	o.Subprotocols, o.Binary = []string{"amqp"}, true
	return websocket.NewListener(ln, o)
}

// frontendConfig returns the settings that all protocols share.
func (n *Node) frontendConfig(c *settings.Config) frontend.Config {
	return frontend.Config{
		Version: reportedVersion(), MaxMessageBytes: int64(c.MaxMessageBytes), HandshakeTimeout: c.HandshakeTimeout, Socket: c.Socket, Spool: n.spool, Budget: n.alarm.Budget,
		Entrance:     frontend.AcceptLimits{PerAddress: c.AddressConnectionMax, PerSecond: c.ConnectionRate},
		Clock:        n.clock,
		SpareMemory:  n.alarm.SpareMemory,
		FreeDisk:     func() uint64 { return uint64(n.diskMeter.Measure().Available()) },
		DiskHeadroom: n.diskHeadroom,
		CPUScarcity:  n.cfg.CPUScarcity,
		ConsumerMax:  c.ConsumerMax, TxMessageMax: c.TxMessageMax, Interceptors: c.Interceptors, Node: c.Name,
		Mechanisms: c.Mechanisms, Anonymous: c.AnonymousLogin(), CertificateUser: c.Certificates.UserName, Audit: n.audit.Record, Observe: n.events.Observe,
		RefusedMessage: n.recorder.NoteRefusedMessage,
	}
}

// clientServers are the goroutines that accept clients, one for each port.
type clientServers struct {
	ctx       context.Context
	fail      context.CancelCauseFunc
	wg        sync.WaitGroup
	stop      map[*listener.Listener]func()      // also closes the port's connections
	protocols map[listener.Use]frontend.Protocol // shared by a use's ports, because it counts their connections
}

// serveAll serves clients on all listeners until ctx ends or one listener fails.
func (n *Node) serveAll(ctx context.Context) error {
	s := &clientServers{stop: map[*listener.Listener]func(){}, protocols: map[listener.Use]frontend.Protocol{}}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	defer s.fail(nil)
	n.configMu.Lock()
	n.servers = s
	n.serveNewPortsLocked()
	n.configMu.Unlock()
	<-s.ctx.Done()
	n.configMu.Lock()
	n.servers = nil
	n.configMu.Unlock()
	s.wg.Wait()
	if err := context.Cause(s.ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// serveNewPortsLocked starts a server for each client port that has none, if the node serves clients.
func (n *Node) serveNewPortsLocked() {
	s := n.servers
	if s == nil {
		return
	}
	previous := s.protocols // one without a port is dropped, because its settings may differ when it gets one again
	s.protocols = map[listener.Use]frontend.Protocol{}
	for _, kind := range clientListeners {
		use := cmp.Or(kind.sharesWith, kind.use)
		for _, l := range n.ports.For(kind.use) {
			if previous[use] == nil {
				previous[use] = kind.protocol(n)
			}
			s.protocols[use] = previous[use]
			if s.stop[l] != nil {
				continue
			}
			ln, protocol := l.Secure(n.spool.Listener(l)), s.protocols[use]
			if kind.wrap != nil {
				ln = kind.wrap(n.liveCfg.Load(), ln)
			}
			ctx, stop := context.WithCancel(s.ctx)
			s.stop[l] = stop
			s.wg.Go(func() {
				if err := n.clients.Serve(ctx, ln, protocol); err != nil {
					s.fail(err)
				}
			})
		}
	}
}

// closePortLocked closes a client port, and asks its connections to close.
func (n *Node) closePortLocked(l *listener.Listener) {
	if s := n.servers; s != nil {
		s.stop[l]() // first, because the server fails if its port is closed
		delete(s.stop, l)
	}
	n.ports.Remove(l)
}

func (n *Node) suspendPorts(suspended bool) error { return n.ports.SetSuspended(suspended) }

// listenerInfos describes this node's ports for the API.
func (n *Node) listenerInfos() (all []api.Listener) {
	add := func(address string, l api.Listener) {
		host, port, err := net.SplitHostPort(address)
		number, perr := net.LookupPort("tcp", port)
		if err == nil && perr == nil {
			l.Address, l.Port = host, number
			all = append(all, l)
		}
	}
	for _, kind := range append(slices.Clone(clientListeners),
		clientListener{use: listener.HTTP, name: "http", tlsName: "https"}, clientListener{use: listener.Metrics, name: "http/prometheus", tlsName: "https/prometheus"}) {
		for _, l := range n.ports.For(kind.use) {
			info := api.Listener{Protocol: kind.name}
			if l.TLS != nil {
				info = api.Listener{Protocol: kind.tlsName, TLS: true, Certificates: l.Certificates()}
			}
			info.PathPrefix = l.HTTP.PathPrefix
			add(l.Addr().String(), info)
		}
	}
	add(n.cluster.Advertised(), api.Listener{Protocol: "clustering", TLS: len(n.cfg.Secret) > 0})
	return all
}

// logListeners logs where clients, browsers and Prometheus reach this node.
func (n *Node) logListeners() {
	for _, kind := range clientListeners {
		for _, l := range n.ports.For(kind.use) {
			n.slog.Info("listening for "+string(kind.use)+" connections", "address", l.Addr().String(), "tls", l.TLS != nil)
		}
	}
	for _, use := range []listener.Use{listener.HTTP, listener.PublicHTTP} {
		for _, l := range n.ports.For(use) {
			n.slog.Info("serving the web UI and the HTTP API", "address", l.Addr().String(), "url", localOrigin(l)+l.HTTP.PathPrefix+"/")
		}
	}
	for _, l := range n.ports.For(listener.Metrics) {
		n.slog.Info("serving metrics and health checks", "address", l.Addr().String(), "tls", l.TLS != nil)
	}
	for _, l := range n.ports.For(listener.Profiles) {
		n.slog.Info("serving profiles", "address", l.Addr().String())
	}
	if runtime.GOOS == "windows" {
		n.slog.Info("on Windows, other nodes detect a crash of this node by a timeout, so failover takes about 1.4 s")
	}
}

// localOrigin returns the URL, without a path, at which a browser on this machine reaches an HTTP port.
func localOrigin(l *listener.Listener) string {
	if l.TLS != nil {
		return "https://" + localDialAddr(l.Addr())
	}
	return "http://" + localDialAddr(l.Addr())
}

// logReady waits until the node is ready, and logs the RabbitMQ startup lines that Testcontainers waits for.
func (n *Node) logReady(ctx context.Context) {
	poll.Until(ctx, pollInterval, func() bool { return n.reporter.CaughtUp() == nil && n.startup.Pending() == nil })
	if ctx.Err() != nil {
		return
	}
	for _, l := range n.ports.For(listener.AMQP) {
		if l.TLS != nil {
			n.slog.Info("started TLS (SSL) listener on " + l.Addr().String())
		}
	}
	for _, name := range n.members.SharedNames() {
		n.slog.Warn("several running members have the same name: restart them with unique names (--name), or remove one by its ID with shrink", "name", name)
	}
	n.slog.Info("Server startup complete; the node is ready")
}
