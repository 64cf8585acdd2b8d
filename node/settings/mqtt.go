package settings

import (
	"cmp"
	"math"

	"warren/frontend"
	"warren/internal/typed"
	"warren/node/certificate"
)

// MQTT has the listeners and the options of MQTT. The options also apply to Web MQTT.
type MQTT struct {
	// Listen and TLSListen are addresses, separated by commas. TLS uses the options of Config.AMQPTLS.
	Listen, TLSListen string
	ProxyProtocol     bool
	// Optional lets the node run without the MQTT ports that it cannot open.
	Optional bool

	VHost, Exchange string
	// AllowAnonymous admits clients without credentials, but those on other hosts only with AllowRemoteAnonymous.
	// RabbitMQ lacks the second key, so no file that was written for RabbitMQ admits them.
	AllowAnonymous, AllowRemoteAnonymous bool
	// DefaultUser and DefaultPass replace the credentials of Config.Anonymous if they are set.
	DefaultUser, DefaultPass string
	CertificateLogin         bool
	// CertificateClientID selects the part of a certificate that a client's ID must equal, unless From is empty.
	CertificateClientID certificate.Naming
	KeepUnauthorized    bool
	Sparkplug           bool

	Prefetch, TopicAliasMax          uint16
	KeepAliveMaxSeconds              uint16
	ConnectionMax                    int
	ConnectBytesMax, PacketBytesMax  int
	QueuedBytesMax, RetainedBytesMax int64
	// SessionExpiryMaxSeconds is math.MaxUint32 for no limit, as in the protocol.
	SessionExpiryMaxSeconds uint32
}

const (
	packetBytesMax = 1<<28 + 4 // the largest packet that MQTT can encode
	prefetchMax    = 8192
)

// ServesMQTT reports whether MQTT has a port.
func (c *Config) ServesMQTT() bool {
	return c.MQTT.Listen != "" || c.MQTT.TLSListen != "" || c.WebMQTT.isEnabled()
}

// MQTTAnonymousLogin returns the credentials of MQTT clients that send none, or nil if such clients are refused.
//
// Without a key that only Warren has, the only result is guest:guest. Any client can send those credentials
// itself, so it gains nothing even if a proxy on this host makes it appear local.
func (c *Config) MQTTAnonymousLogin() *frontend.AnonymousLogin {
	m := &c.MQTT
	login := frontend.AnonymousLogin{User: cmp.Or(m.DefaultUser, c.Anonymous.User), Password: cmp.Or(m.DefaultPass, c.Anonymous.Password)}
	isWellKnown := login == frontend.AnonymousLogin{User: "guest", Password: "guest"}
	if !m.AllowAnonymous || login.User == "none" || !isWellKnown && !m.AllowRemoteAnonymous {
		return nil
	}
	return &login
}

// MQTTNotice returns which MQTT clients need credentials, for the log.
func (c *Config) MQTTNotice() string {
	const advice = "; to admit others without credentials, set mqtt.allow_remote_anonymous = true"
	switch login := c.MQTTAnonymousLogin(); {
	case login == nil && c.MQTT.AllowAnonymous && !c.MQTT.AllowRemoteAnonymous:
		return "only clients with credentials may log in" + advice
	case login == nil:
		return "only clients with credentials may log in"
	case c.MQTT.AllowRemoteAnonymous:
		return "clients without credentials log in as the user " + login.User + " from any host, unless loopback_users lists that user"
	}
	return "only clients on this host may log in without credentials, as the user guest" + advice
}

func (r *Reader) mqttRows(c *Config) []Row {
	m := &c.MQTT
	id, packetBytes := &m.CertificateClientID, clamp(positive(typed.Bytes), 1, packetBytesMax)
	return printIf(c.ServesMQTT(), withPrefix("mqtt.", []Row{
		{Key: "listeners.tcp", Value: noneValue(&m.Listen, "; set an address with mqtt.listeners.tcp.default"), Example: "none",
			Text: "The only value is `none`, which disables MQTT without TLS."},
		{Key: "listeners.tcp.NAME", Value: r.addressListValue("mqtt.listeners.tcp", &m.Listen), Example: "1884",
			Text: "A port or address for MQTT without TLS. If a file sets any, port 1883 is opened only if it is listed."},
		{Key: "listeners.tcp.default", Value: addressValue(&m.Listen), Unset: "1883, if `rabbitmq_mqtt` is enabled", Example: "127.0.0.1:1883",
			Env: "WARREN_MQTT_LISTEN", Flag: "mqtt-listen", Help: "`address` for MQTT clients, usually :1883",
			Text: "The port or address for MQTT without TLS, or `none`. Separate several addresses with commas."},
		{Key: "listeners.ssl", Value: noneValue(&m.TLSListen, "; set an address with mqtt.listeners.ssl.default"), Example: "none",
			Text: "The only value is `none`, which disables MQTT over TLS."},
		{Key: "listeners.ssl.NAME", Value: r.addressListValue("mqtt.listeners.ssl", &m.TLSListen).withLine("default", m.TLSListen).printIfSet(), Example: "8883",
			Text: "A port or address for MQTT over TLS, which uses `ssl_options`."},
		{Key: "proxy_protocol", Value: boolean(&m.ProxyProtocol), Default: "false", Example: "true",
			Text: "Like `proxy_protocol`, for the ports under `mqtt.listeners`."},
		{Key: "vhost", Value: parsedValue(&m.VHost, parseNonEmpty), Default: "/", Example: "main",
			Text: "The vhost, unless the user name is `VHOST:USER`, or the global parameter `mqtt_default_vhosts` or `mqtt_port_to_vhost_mapping` selects one."},
		{Key: "exchange", Value: parsedValue(&m.Exchange, parseNonEmpty), Default: "amq.topic", Example: "devices",
			Text: "The topic exchange that carries all MQTT messages. Set the same on all nodes."},
		{Key: "allow_anonymous", Value: boolean(&m.AllowAnonymous), Default: "true", Example: "false",
			Text: "Lets clients on the node's own host log in without credentials, if those of anonymous clients are guest:guest. `false` refuses all anonymous clients."},
		{Key: "allow_remote_anonymous", Env: "WARREN_MQTT_ALLOW_REMOTE_ANONYMOUS", Value: boolean(&m.AllowRemoteAnonymous), Default: "false", Example: "true",
			Text: "Lets clients on any host log in without credentials, as `anonymous_login_user`. `loopback_users` applies. RabbitMQ does not have this key."},
		{Key: "default_user", Value: parsedValue(&m.DefaultUser, parseNonEmpty).printIfSet(), Unset: "`anonymous_login_user`", Example: "device",
			Text: "The user of anonymous MQTT clients, as in RabbitMQ 3."},
		{Key: "default_pass", Value: parsedValue(&m.DefaultPass, parseNonEmpty).secret().printIfSet(), Unset: "`anonymous_login_pass`", Example: "s3cret",
			Text: "The password of that user."},
		{Key: "ssl_cert_login", Value: boolean(&m.CertificateLogin), Default: "false", Example: "true",
			Text: "Logs a client in with its certificate if it sends no credentials. `ssl_cert_login_from` selects the user name."},
		{Key: "ssl_cert_client_id_from", Value: parsedValue(&id.From, parseLoginFrom).printIfSet(), Example: "subject_alternative_name",
			Text: "The part of its certificate that a client's ID must equal. The values are those of `ssl_cert_login_from`."},
		{Key: "ssl_cert_login_san_type", Value: alternativeValue(&id.Alternative), Default: "dns", Example: "uri",
			Text: "Like `ssl_cert_login_san_type`, for the client ID."},
		{Key: "ssl_cert_login_san_index", Value: integer(&id.Index, 16), Default: "0", Example: "1",
			Text: "Like `ssl_cert_login_san_index`, for the client ID."},
		{Key: "disconnect_on_unauthorized", Value: negatedBool(&m.KeepUnauthorized), Default: "true", Example: "false",
			Text: "Disconnects a client that publishes or subscribes without permission."},
		{Key: "max_keepalive", Value: number(&m.KeepAliveMaxSeconds, fitting(16, typed.Seconds)), Default: "0", Example: "300",
			Text: "The longest keep-alive of an MQTT 5.0 client in seconds, or 0 for no limit. RabbitMQ does not have this key."},
		{Key: "prefetch", Value: number(&m.Prefetch, clamp(zeroMeans(prefetchMax, parseNatural), 1, prefetchMax)), Default: "128", Example: "10",
			Text: "The most unacknowledged messages that a client receives. RabbitMQ's default is 10."},
		{Key: "sparkplug", Value: boolean(&m.Sparkplug), Default: "false", Example: "true",
			Text: "Writes the dot of Sparkplug's namespace `spBv1.0` as `___` in routing keys."},
		{Key: "topic_alias_maximum", Value: integer(&m.TopicAliasMax, 16), Default: "16", Example: "0",
			Text: "The most topic aliases of a connection, in each direction."},
		{Key: "max_connections", Value: limitValue(&m.ConnectionMax), Default: "infinity", Example: "1000",
			Text: "The most MQTT connections on the node."},
		{Key: "max_packet_size_unauthenticated", Value: number(&m.ConnectBytesMax, packetBytes), Default: "65536", Example: "4096",
			Text: "The largest `CONNECT` packet, in bytes."},
		{Key: "max_packet_size_authenticated", Value: number(&m.PacketBytesMax, packetBytes), Default: "16777216", Example: "65536",
			Text: "The largest other packet, in bytes. `max_message_size` also limits its payload."},
		{Key: "max_queued_bytes", Value: number(&m.QueuedBytesMax, clamp(natural(typed.Bytes), 1, math.MaxInt64)), Default: "16777216", Example: "1MiB",
			Text: "The messages that may wait for a client without a persistent session. RabbitMQ does not have this key."},
		{Key: "retained_max_bytes", Value: number(&m.RetainedBytesMax, natural(typed.Bytes)), Default: "1073741824", Example: "64MiB",
			Text: "The size of each vhost's retained messages, or 0 for no limit. Set the same on all nodes. RabbitMQ does not have this key."},
		{Key: "max_session_expiry_interval_seconds", Value: number(&m.SessionExpiryMaxSeconds, parseSessionExpiry(typed.Seconds, 1)), Default: "86400", Example: "infinity",
			Text: "The longest time that a session outlives its connection, or `infinity`."},
		{Key: "subscription_ttl", Value: number(&m.SessionExpiryMaxSeconds, parseSessionExpiry(typed.Milliseconds, 1000)).neverPrint(), Example: "1800000",
			Text: "The same in milliseconds, as in RabbitMQ 3.12."},
	}))
}

// parseSessionExpiry returns a parser for a time in the given units, whose result is in seconds.
func parseSessionExpiry(unit typed.Unit, unitsPerSecond int64) func(string) (int64, error) {
	return withKeywords("infinity undefined", math.MaxUint32, func(v string) (int64, error) {
		n, err := natural(unit)(v)
		return min(n/unitsPerSecond, math.MaxUint32), err
	})
}

func (r *Reader) webMQTTRows(w *WebSocket) []Row {
	return printIf(w.isEnabled(), append([]Row{
		{Key: "web_mqtt.tcp.listen", Aliases: "web_mqtt.tcp.listener", Value: addressValue(&w.Listen), Unset: "15675, if `rabbitmq_web_mqtt` is enabled", Example: "127.0.0.1:15675",
			Env: "WARREN_WEB_MQTT_LISTEN", Flag: "web-mqtt-listen", Help: "`address` for MQTT clients over WebSocket, usually :15675",
			Text: "The port or address for MQTT over WebSocket without TLS, or `none`."},
		{Key: "web_mqtt.tcp.port", Value: portValue(&w.Listen), Example: "15675",
			Text: "Sets only the port of `web_mqtt.tcp.listen`."},
		{Key: "web_mqtt.ssl.listen", Aliases: "web_mqtt.ssl.listener", Value: addressValue(&w.TLS.Listen).printIfSet(), Example: "10.0.0.1:15676",
			Text: "The port or address for MQTT over WebSocket with TLS, or `none`."},
	}, r.webSocketOptionRows("web_mqtt.", w, "15675")...))
}
