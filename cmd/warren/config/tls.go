package config

import (
	"strings"

	"warren/node/settings"
)

// listenUnset marks an unconfigured plaintext listener, whose default depends on whether TLS is enabled.
const listenUnset = "unsaid"

// applyTLSDefaults fills in the listener settings that were not configured. If only HTTPS is configured, the
// plaintext port listens on loopback, so that ctl still finds the node. HTTP, metrics and WebSocket listeners
// without a certificate use the AMQP certificate and its issuers.
func applyTLSDefaults(c, defaults *settings.Config) {
	if c.HTTPListen == listenUnset {
		c.HTTPListen = defaults.HTTPListen
		if c.HTTPTLS.Listen != "" {
			c.HTTPListen = "127.0.0.1" + defaults.HTTPListen
		}
		if strings.Contains(c.HTTPTLS.Listen+",", defaults.HTTPListen+",") { // TLS uses the default plaintext port
			c.HTTPListen = "127.0.0.1:0"
		}
	}
	if c.MetricsListen == listenUnset {
		c.MetricsListen = defaults.MetricsListen
		if c.MetricsTLS.Listen != "" {
			c.MetricsListen = ""
		}
	}
	if c.AMQPTLS.Enabled() && c.AMQPTLS.Listen+c.HTTPTLS.Listen+c.STOMP.TLSListen+c.Stream.TLSListen+c.WebSTOMP.TLS.Listen+c.WebAMQP.TLS.Listen+c.MQTT.TLSListen+c.WebMQTT.TLS.Listen == "" {
		c.Advice = append(c.Advice, "a TLS certificate is configured, but no TLS listener: set listeners.ssl.default = 5671 to enable AMQP over TLS")
	}
	for _, s := range []*settings.Secure{&c.HTTPTLS, &c.MetricsTLS, &c.WebSTOMP.TLS, &c.WebAMQP.TLS, &c.WebMQTT.TLS} {
		if s.Listen != "" && !s.Enabled() {
			s.Pairs, s.IssuersFile = c.AMQPTLS.Pairs, c.AMQPTLS.CAFile
		}
	}
}
