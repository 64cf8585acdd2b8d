package config

import (
	"strings"

	"warren/node"
	"warren/node/settings"
)

// The ports in the clear have their defaults only where nobody has asked for TLS instead.
const listenUnset = "unsaid"

// applyTLSDefaults completes what nobody said. Where HTTP is served over TLS alone, as in RabbitMQ, the
// port in the clear is for this machine, so that "ctl" finds the node. HTTP, metrics and WebSocket have the
// certificate of AMQP, with its issuers, if they are given none.
func applyTLSDefaults(c, defaults *node.Config) {
	if c.HTTPListen == listenUnset {
		c.HTTPListen = defaults.HTTPListen
		if c.HTTPTLS.Listen != "" {
			c.HTTPListen = "127.0.0.1" + defaults.HTTPListen
		}
		if strings.HasSuffix(c.HTTPTLS.Listen, defaults.HTTPListen) { // TLS has the usual port
			c.HTTPListen = "127.0.0.1:0"
		}
	}
	if c.MetricsListen == listenUnset {
		c.MetricsListen = defaults.MetricsListen
		if c.MetricsTLS.Listen != "" {
			c.MetricsListen = ""
		}
	}
	if c.AMQPTLS.On() && c.AMQPTLS.Listen+c.HTTPTLS.Listen+c.STOMP.TLSListen+c.Stream.TLSListen+c.WebSTOMP.TLS.Listen+c.WebAMQP.TLS.Listen == "" {
		c.Advice = append(c.Advice, "a TLS certificate is configured, but no TLS listener: set listeners.ssl.default = 5671 to enable AMQP over TLS")
	}
	for _, s := range []*settings.Secure{&c.HTTPTLS, &c.MetricsTLS, &c.WebSTOMP.TLS, &c.WebAMQP.TLS} {
		if s.Listen != "" && !s.On() {
			s.Pairs, s.IssuersFile = c.AMQPTLS.Pairs, c.AMQPTLS.CAFile
		}
	}
}
