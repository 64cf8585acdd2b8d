package settings

import (
	"errors"
	"slices"
	"strings"

	"warren/frontend/stomp"
	"warren/frontend/websocket"
	"warren/internal/typed"
)

// STOMP has the listeners and the options of STOMP. The options also apply to Web STOMP.
type STOMP struct {
	// Listen and TLSListen are addresses, separated by commas. TLS uses the options of Config.AMQPTLS.
	Listen, TLSListen string
	ProxyProtocol     bool
	stomp.Config
}

// WebSocket has the listeners and the options of one protocol over WebSocket.
type WebSocket struct {
	Listen        string
	TLS           Secure
	ProxyProtocol bool
	websocket.Options
}

func (w *WebSocket) isEnabled() bool { return w.Listen != "" || w.TLS.Listen != "" }

func (r *Reader) stompRows(c *Config) []Row {
	s := &c.STOMP
	return printIf(s.Listen != "" || s.TLSListen != "" || c.WebSTOMP.isEnabled(), []Row{
		{Key: "stomp.listeners.tcp", Value: noneValue(&s.Listen, "; set an address with stomp.listeners.tcp.default"), Example: "none",
			Text: "The only value is `none`, which disables STOMP without TLS."},
		{Key: "stomp.listeners.tcp.NAME", Value: r.addressListValue("stomp.listeners.tcp", &s.Listen), Example: "61623",
			Text: "A port or address for STOMP without TLS. There can be any number of them. If a file sets any, port 61613 is opened only if it is listed."},
		{Key: "stomp.listeners.tcp.default", Value: addressValue(&s.Listen), Unset: "61613, if `rabbitmq_stomp` is enabled", Example: "127.0.0.1:61613",
			Env: "WARREN_STOMP_LISTEN", Flag: "stomp-listen", Help: "`address` for STOMP clients, usually :61613",
			Text: "The port or address for STOMP without TLS, or `none`. Separate several addresses with commas."},
		{Key: "stomp.listeners.ssl", Value: noneValue(&s.TLSListen, "; set an address with stomp.listeners.ssl.default"), Example: "none",
			Text: "The only value is `none`, which disables STOMP over TLS."},
		{Key: "stomp.listeners.ssl.NAME", Value: r.addressListValue("stomp.listeners.ssl", &s.TLSListen).withLine("default", s.TLSListen).printIfSet(), Example: "61614",
			Text: "A port or address for STOMP over TLS, which uses `ssl_options`. There can be any number of them."},
		{Key: "stomp.proxy_protocol", Value: boolean(&s.ProxyProtocol), Default: "false", Example: "true",
			Text: "Like `proxy_protocol`, for the ports under `stomp.listeners`."},
		{Key: "stomp.default_vhost", Value: parsedValue(&s.DefaultVHost, parseNonEmpty), Default: "/", Example: "main",
			Text: "The vhost for a `CONNECT` frame without a `host` header."},
		{Key: "stomp.default_user", Value: parsedValue(&s.DefaultUser, parseNonEmpty), Default: "guest", Example: "app",
			Text: "The user for a `CONNECT` frame without a `login` header. Any client that reaches the port can log in as this user, unless `loopback_users` lists the user."},
		{Key: "stomp.default_pass", Value: parsedValue(&s.DefaultPass, parseNonEmpty).secret(), Default: "guest", Example: "s3cret",
			Text: "The password of `stomp.default_user`, for a `CONNECT` frame without a `passcode` header."},
		{Key: "stomp.implicit_connect", Value: boolean(&s.ImplicitConnect), Default: "false", Example: "true",
			Text: "Logs a client in with the defaults if its first frame is not `CONNECT`."},
		{Key: "stomp.ssl_cert_login", Value: boolean(&s.CertificateLogin), Default: "false", Example: "true",
			Text: "Logs a client in with its certificate if `CONNECT` has no `login` header. `ssl_cert_login_from` selects the user name."},
		{Key: "stomp.default_topic_exchange", Value: parsedValue(&s.TopicExchange, parseNonEmpty), Default: "amq.topic", Example: "events",
			Text: "The exchange for `/topic` destinations."},
		{Key: "stomp.topic_slashes", Value: boolean(&s.TopicSlashes), Default: "false", Example: "true",
			Text: "Accepts slashes in the routing key of a `/topic` destination, such as `/topic/a/b`. RabbitMQ does not have this key."},
		{Key: "stomp.default_nack_requeue", Value: negatedBool(&s.NackDiscards), Default: "true", Example: "false",
			Text: "Requeues the messages of a `NACK` frame without a `requeue` header. `false` discards or dead-letters them."},
		{Key: "stomp.hide_server_info", Value: boolean(&s.HideServerInfo), Default: "false", Example: "true",
			Text: "Omits the `server` header from the `CONNECTED` frame."},
		{Key: "stomp.max_connections", Value: limitValue(&s.ConnectionMax), Default: "infinity", Example: "1000",
			Text: "The most STOMP connections on the node. Those over WebSocket are counted separately, against the same limit."},
		{Key: "stomp.max_frame_size", Value: number(&s.FrameBytesMax, clamp(positive(typed.BinaryBytes), 1, 2*messageBytesMax)), Default: "4194304", Example: "16777216",
			Text: "The largest frame that a client may send, in bytes. `max_message_size` also limits its body."},
	})
}

func (r *Reader) webSocketRows(c *Config) []Row {
	s, a := &c.WebSTOMP, &c.WebAMQP
	return slices.Concat(printIf(s.isEnabled(), append([]Row{
		{Key: "web_stomp.tcp.listen", Aliases: "web_stomp.tcp.listener", Value: addressValue(&s.Listen), Unset: "15674, if `rabbitmq_web_stomp` is enabled", Example: "127.0.0.1:15674",
			Env: "WARREN_WEB_STOMP_LISTEN", Flag: "web-stomp-listen", Help: "`address` for STOMP clients over WebSocket, usually :15674",
			Text: "The port or address for STOMP over WebSocket without TLS, or `none`."},
		{Key: "web_stomp.tcp.port", Aliases: "web_stomp.port", Value: portValue(&s.Listen), Example: "15674",
			Text: "Sets only the port of `web_stomp.tcp.listen`."},
		{Key: "web_stomp.ssl.listen", Aliases: "web_stomp.ssl.listener", Value: addressValue(&s.TLS.Listen).printIfSet(), Example: "10.0.0.1:15673",
			Text: "The port or address for STOMP over WebSocket with TLS, or `none`."},
		{Key: "web_stomp.ws_frame", Value: choice(&s.Binary, "text binary", false, true), Default: "text", Example: "binary",
			Text: "The type of the WebSocket messages that the node sends: `text` or `binary`. With `text`, a frame that is not valid UTF-8 is still sent as binary."},
		{Key: "web_stomp.use_http_auth", Value: boolean(&s.HTTPAuth), Default: "false", Example: "true",
			Text: "If the HTTP request has Basic credentials, uses them instead of those in the `CONNECT` frame."},
	}, r.webSocketOptionRows("web_stomp.", s, "15674")...)), printIf(a.isEnabled(), append([]Row{
		{Key: "web_amqp.tcp.listen", Value: addressValue(&a.Listen), Example: "127.0.0.1:15678",
			Text: "The port or address for AMQP 0-9-1 and 1.0 over WebSocket without TLS, or `none`."},
		{Key: "web_amqp.tcp.port", Value: portValue(&a.Listen), Example: "15678",
			Text: "Sets only the port of `web_amqp.tcp.listen`."},
		{Key: "web_amqp.ssl.listen", Value: addressValue(&a.TLS.Listen).printIfSet(), Example: "10.0.0.1:15677",
			Text: "The port or address for AMQP 0-9-1 and 1.0 over WebSocket with TLS, or `none`."},
	}, r.webSocketOptionRows("web_amqp.", a, "15678")...)))
}

// webSocketOptionRows returns the options that all WebSocket protocols share.
func (r *Reader) webSocketOptionRows(prefix string, w *WebSocket, port string) []Row {
	origins := prefix + "allow_origins"
	allowAllForStar := func() {
		if slices.Contains(w.AllowOrigins, "*") {
			w.AllowOrigins = nil
		}
	}
	return withPrefix(prefix, []Row{
		{Key: "tcp.ip", Value: hostValue(&w.Listen, port), Unset: "all interfaces", Example: "127.0.0.1",
			Text: "Sets only the IP address of `tcp.listen`. The port is then 15674 for STOMP, 15675 for MQTT and 15678 for AMQP, unless it is set."},
		{Key: "ssl.port", Value: portValue(&w.TLS.Listen), Example: "8443",
			Text: "Sets only the port of `ssl.listen`. If only `ssl.ip` is set, the port is 15673 for STOMP, 15676 for MQTT and 15677 for AMQP."},
		{Key: "ws_path", Value: parsedValue(&w.Path, parseWebSocketPath), Default: websocket.DefaultPath, Example: "/messages",
			Text: "The URL path of the WebSocket endpoint. With the default, MQTT is also served at `/mqtt`."},
		{Key: "allow_origins", Value: noneValue(&w.AllowOrigins, "; add an origin with "+origins+".1").afterSet(func() { delete(r.lists, origins) }), Example: "none",
			Text: "The only value is `none`, which clears the list, and so allows all origins."},
		{Key: "allow_origins.N", Value: listValue(r, origins, &w.AllowOrigins, withKeywords("null", "null", parseOrigin)).afterSet(allowAllForStar), Unset: "all origins", Example: "https://app.example.com",
			Text: "An origin whose web pages may connect, or `*` for all. A request without an `Origin` header does not come from a browser, and is always accepted."},
		{Key: "max_connections", Value: limitValue(&w.ConnectionMax), Default: "infinity", Example: "1000",
			Text: "The most connections on each WebSocket port of this protocol. Further requests get the HTTP status 503."},
		{Key: "proxy_protocol", Value: boolean(&w.ProxyProtocol), Default: "false", Example: "true",
			Text: "Like `proxy_protocol`, for the WebSocket ports of this protocol."},
	})
}

func parseWebSocketPath(v string) (string, error) { return "/" + strings.Trim(v, `"/`), nil }

// parseNonEmpty rejects an empty value, for a field where it would select the default.
func parseNonEmpty(v string) (string, error) {
	if v == "" {
		return "", errors.New("the value must not be empty")
	}
	return v, nil
}
