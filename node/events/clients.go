package events

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"warren/frontend"
	"warren/node/certificate"
)

// Observe publishes an event for the activity of a local client. It does not block.
func (p *Publisher) Observe(a frontend.Activity) {
	if p.hasSubscribers() {
		p.publish(p.activityEvent(&a))
	}
}

func (p *Publisher) activityEvent(a *frontend.Activity) (key string, h headers) {
	c := a.Connection
	channel := p.pid(c, a.Channel)
	switch a.Kind {
	case frontend.LoginAccepted:
		return "user.authentication.success", loginHeaders(c)
	case frontend.LoginRefused:
		h = loginHeaders(c)
		h["error"] = a.Reason
		return "user.authentication.failure", h
	case frontend.ConnectionOpened:
		return "connection.created", p.openedConnectionHeaders(c)
	case frontend.ConnectionClosed:
		return "connection.closed", p.connectionHeaders(c)
	case frontend.ChannelOpened:
		return "channel.created", headers{
			"pid": channel, "connection": p.pid(c, 0), "name": fmt.Sprintf("%s (%d)", c.Name, a.Channel), "number": int64(a.Channel),
			"user": c.User, "vhost": c.VHost, actorHeader: c.User,
		}
	case frontend.ChannelClosed:
		return "channel.closed", headers{"pid": channel, "consumer_count": int64(0), actorHeader: c.User}
	}
	spec := &a.Consumer
	h = headers{"channel": channel, "consumer_tag": a.Tag, "queue": spec.Queue, "vhost": c.VHost, actorHeader: c.User}
	if a.Kind == frontend.ConsumerEnded {
		return "consumer.deleted", h
	}
	h["ack_required"], h["exclusive"], h["prefetch_count"], h["arguments"] = !spec.NoAck, spec.Exclusive, int64(spec.Prefetch), erlangTerms(spec.Args)
	return "consumer.created", h
}

// pid returns an identifier formatted as an Erlang PID for a channel, or for the connection if channel is 0.
func (p *Publisher) pid(c *frontend.ConnectionInfo, channel uint16) string {
	return fmt.Sprintf("<%s.%d.%d.%d>", p.Config().Name, p.Started.UnixMilli(), c.ID, channel)
}

func loginHeaders(c *frontend.ConnectionInfo) headers {
	h := headers{"name": c.User, "connection_name": c.Name, "connection_type": "network"}
	addTransport(h, c)
	return h
}

func (p *Publisher) connectionHeaders(c *frontend.ConnectionInfo) headers {
	h := headers{"pid": p.pid(c, 0), "name": c.Name, "node": p.Config().Name, "client_properties": erlangTerms(c.ClientProperties)}
	if name := c.ClientName(); name != "" {
		h["user_provided_name"] = name
	}
	return h
}

func (p *Publisher) openedConnectionHeaders(c *frontend.ConnectionInfo) headers {
	h := p.connectionHeaders(c)
	addTransport(h, c)
	h["type"], h["user"], h["vhost"], h[actorHeader] = "network", c.User, c.VHost, c.User
	h["port"], h["connected_at"] = int64(c.Port), c.OpenedAt.UnixMilli()
	h["channel_max"], h["frame_max"], h["timeout"] = int64(c.ChannelMax), int64(c.FrameMax), int64(c.Heartbeat.Seconds())
	tls := certificate.DescribeConnection(c.TLS)
	for name, value := range map[string]*string{
		"ssl_protocol": tls.Protocol, "ssl_key_exchange": tls.KeyExchange, "ssl_cipher": tls.Cipher, "ssl_hash": tls.Hash,
		"peer_cert_subject": tls.Subject, "peer_cert_issuer": tls.Issuer, "peer_cert_validity": tls.Validity, "peer_cert_serial_number": tls.Serial,
	} {
		h[name] = ""
		if value != nil {
			h[name] = *value
		}
	}
	return h
}

func addTransport(h headers, c *frontend.ConnectionInfo) {
	h["host"], h["peer_host"], h["peer_port"] = hostTerm(c.Host), hostTerm(c.PeerHost), int64(c.PeerPort)
	h["protocol"], h["auth_mechanism"], h["ssl"] = protocolTerm(c.Protocol), c.Mechanism, c.TLS != nil
}

// hostTerm returns an IP address as an Erlang tuple, such as {127,0,0,1}.
func hostTerm(host string) string {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	if ip.Is4() {
		return "{" + strings.ReplaceAll(host, ".", ",") + "}"
	}
	var groups []string
	for b := ip.AsSlice(); len(b) > 0; b = b[2:] {
		groups = append(groups, strconv.Itoa(int(binary.BigEndian.Uint16(b))))
	}
	return "{" + strings.Join(groups, ",") + "}"
}

// protocolTerm returns RabbitMQ's term for a version of AMQP, and the name of any other protocol.
func protocolTerm(protocol string) string {
	if protocol == "amqp10" || strings.HasSuffix(protocol, "AMQP 1-0") {
		return "{1,0}"
	}
	if strings.Contains(strings.ToUpper(protocol), "AMQP") {
		return "{0,9,1}"
	}
	return strings.Replace(strings.Replace(protocol, "stomp", "STOMP", 1), "mqtt", "MQTT", 1)
}
