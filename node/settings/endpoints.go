package settings

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"warren/node/certificate"
	"warren/node/listener"
)

// Places returns the node's listen endpoints, except for the cluster port.
func (c *Config) Places() (endpoints []listener.Endpoint) {
	proxied := map[listener.Use]bool{
		listener.AMQP: c.ProxyProtocol, listener.STOMP: c.STOMP.ProxyProtocol, listener.WebSTOMP: c.WebSTOMP.ProxyProtocol, listener.WebAMQP: c.WebAMQP.ProxyProtocol,
		listener.Stream: c.Stream.ProxyProtocol, listener.MQTT: c.MQTT.ProxyProtocol, listener.WebMQTT: c.WebMQTT.ProxyProtocol,
	}
	add := func(use listener.Use, addresses string, tlsOptions *certificate.Options) {
		for address := range strings.SplitSeq(addresses, ",") {
			if address != "" {
				endpoints = append(endpoints, listener.Endpoint{Use: use, Address: address, TLS: tlsOptions, Proxied: proxied[use], Network: c.Network,
					HTTP: c.HTTP.Port(use, tlsOptions != nil), Optional: c.MQTT.Optional && (use == listener.MQTT || use == listener.WebMQTT)})
			}
		}
	}
	add(listener.HTTP, c.HTTPListen, nil)
	add(listener.HTTP, c.HTTPTLS.Listen, &c.HTTPTLS.Options)
	add(listener.PublicHTTP, c.PublicHTTPListen, nil)
	add(listener.Profiles, c.PprofListen, nil)
	add(listener.AMQP, c.AMQPListen, nil)
	add(listener.AMQP, c.AMQPTLS.Listen, &c.AMQPTLS.Options)
	add(listener.STOMP, c.STOMP.Listen, nil)
	add(listener.STOMP, c.STOMP.TLSListen, &c.AMQPTLS.Options)
	add(listener.WebSTOMP, c.WebSTOMP.Listen, nil)
	add(listener.WebSTOMP, c.WebSTOMP.TLS.Listen, &c.WebSTOMP.TLS.Options)
	add(listener.WebAMQP, c.WebAMQP.Listen, nil)
	add(listener.WebAMQP, c.WebAMQP.TLS.Listen, &c.WebAMQP.TLS.Options)
	add(listener.Stream, c.Stream.Listen, nil)
	add(listener.Stream, c.Stream.TLSListen, &c.AMQPTLS.Options)
	add(listener.Metrics, c.MetricsListen, nil)
	add(listener.Metrics, c.MetricsTLS.Listen, &c.MetricsTLS.Options)
	// The optional ports come last, so that they take no port from another listener.
	add(listener.MQTT, c.MQTT.Listen, nil)
	add(listener.MQTT, c.MQTT.TLSListen, &c.AMQPTLS.Options)
	add(listener.WebMQTT, c.WebMQTT.Listen, nil)
	add(listener.WebMQTT, c.WebMQTT.TLS.Listen, &c.WebMQTT.TLS.Options)
	return endpoints
}

func (c *Config) addressErrors() (errs []error) {
	nameByAddress := make(map[string]string)
	check := func(name, address string) {
		if err := checkAddress(address, false); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
			return
		}
		if other, ok := nameByAddress[address]; ok && !strings.HasSuffix(address, ":0") {
			errs = append(errs, fmt.Errorf("%s: %s is also the %s", name, address, other))
		}
		nameByAddress[address] = name
	}
	check("cluster listen address", c.ClusterListen)
	hasClientListener := false
	for _, p := range c.Places() {
		name := string(p.Use) + " listen address"
		if p.TLS != nil {
			name += " for TLS"
			if err := p.TLS.Validate(); err != nil {
				errs = append(errs, fmt.Errorf("TLS on %s: %w", p.Address, err))
			}
		}
		if path, isUnix := listener.UnixPath(p.Address); !isUnix {
			check(name, p.Address)
		} else if path == "" || p.Use != listener.AMQP {
			errs = append(errs, fmt.Errorf("%s: %q: only AMQP can use a Unix socket, as in unix:/run/warren/amqp.sock:0", name, p.Address))
		}
		hasClientListener = hasClientListener || p.Use.ForClients()
	}
	if !hasClientListener {
		errs = append(errs, errors.New("AMQP listen address: no plain or TLS listener is configured"))
	}
	if c.ClusterAdvertise != "" {
		if err := checkAddress(c.ClusterAdvertise, true); err != nil {
			errs = append(errs, fmt.Errorf("cluster advertise address: %w", err))
		}
	}
	return errs
}

// checkAddress validates host:port. A remote address needs a host and a port. A local address may omit the
// host, and port 0 selects an ephemeral port.
func checkAddress(addr string, remote bool) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		if isHost := addr != "" && !strings.Contains(addr, ":") || net.ParseIP(addr) != nil; remote && isHost {
			return fmt.Errorf("%q is not host:port: add the cluster port, as in %s", addr, net.JoinHostPort(addr, "25672"))
		}
		return fmt.Errorf("%q is not host:port", addr)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("%q: port must be a number up to 65535", addr)
	}
	if remote && (host == "" || n == 0) {
		return fmt.Errorf("%q: needs a host and a port that other nodes can reach", addr)
	}
	return nil
}
