package node

import (
	"cmp"
	"math"
	"net"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt"
	"warren/frontend/websocket"
	"warren/fsm/meta"
)

func mqttProtocol(n *Node) frontend.Protocol {
	c := n.liveCfg.Load()
	m := &c.MQTT
	config := mqtt.Config{
		VHost: m.VHost, Exchange: m.Exchange, GlobalParameter: n.globalParameter,
		Anonymous: c.MQTTAnonymousLogin(), RemoteAnonymous: m.AllowRemoteAnonymous, CertificateLogin: m.CertificateLogin, KeepUnauthorized: m.KeepUnauthorized,
		Prefetch: int(m.Prefetch), QueuedBytesMax: m.QueuedBytesMax, TopicAliasMax: cmp.Or(int(m.TopicAliasMax), -1), ConnectionsMax: m.ConnectionMax,
		PacketBytesMaxUnauthenticated: m.ConnectBytesMax, PacketBytesMax: m.PacketBytesMax, KeepAliveMax: time.Duration(m.KeepAliveMaxSeconds) * time.Second,
		SessionExpiryMax: cmp.Or(time.Duration(m.SessionExpiryMaxSeconds)*time.Second, time.Nanosecond), // 0 would select the default
	}
	if m.SessionExpiryMaxSeconds == math.MaxUint32 {
		config.SessionExpiryMax = -1
	}
	if m.CertificateClientID.From != "" {
		config.CertificateClientID = m.CertificateClientID.UserName
	}
	n.slog.Info("MQTT is on, because the configuration or the list of plugins gives it a port: " + c.MQTTNotice())
	return mqtt.New(config, mqttBroker{n.broker})
}

// globalParameter returns the JSON value of a global parameter, or nil.
func (n *Node) globalParameter(name string) []byte {
	if value, ok := n.broker.View().Setting(meta.GlobalParameterSetting(name)); ok {
		return []byte(value)
	}
	return nil
}

func wrapWebMQTT(c *Config, ln net.Listener) net.Listener {
	o := c.WebMQTT.Options
	o.Subprotocols, o.Binary, o.BinaryOnly = []string{"mqtt", "mqttv3.1"}, true, true
	if o.Path == websocket.DefaultPath {
		o.OtherPath = "/mqtt" // the default of Paho
	}
	return websocket.NewListener(ln, o)
}
