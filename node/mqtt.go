package node

import (
	"cmp"
	"errors"
	"math"
	"net"
	"slices"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt"
	"warren/frontend/websocket"
	"warren/fsm/meta"
	core "warren/mq/mqtt"
	"warren/node/listener"
	"warren/node/settings"
)

func mqttProtocol(n *Node) frontend.Protocol {
	c := n.liveCfg.Load()
	m := &c.MQTT
	config := mqtt.Config{
		VHost: m.VHost, Exchange: m.Exchange, Keys: core.KeyFormat{Sparkplug: m.Sparkplug}, GlobalParameter: n.globalParameter,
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

// keepMQTTOptions restores the options in cfg to those of the running Protocol, if there is one. It fails if a
// port is to be added and they differ, because that port would lack a restriction that its operator has set.
func (n *Node) keepMQTTOptions(cfg *settings.Config, added []listener.Endpoint) error {
	if len(n.ports.For(listener.MQTT))+len(n.ports.For(listener.WebMQTT)) == 0 {
		return nil
	}
	running, wanted := n.liveCfg.Load().MQTT, cfg.MQTT
	running.Listen, running.TLSListen, running.ProxyProtocol, running.Optional = wanted.Listen, wanted.TLSListen, wanted.ProxyProtocol, wanted.Optional
	if running != wanted && slices.ContainsFunc(added, func(e listener.Endpoint) bool { return e.Use == listener.MQTT || e.Use == listener.WebMQTT }) {
		return errors.New("the mqtt.* keys have changed since MQTT started: add --offline, and restart the node")
	}
	cfg.MQTT = running
	return nil
}

// globalParameter returns the JSON value of a global parameter, or nil.
func (n *Node) globalParameter(name string) []byte {
	if value, ok := n.broker.View().Setting(meta.GlobalParameterSetting(name)); ok {
		return []byte(value)
	}
	return nil
}

func wrapWebMQTT(c *settings.Config, ln net.Listener) net.Listener {
	o := c.WebMQTT.Options
	o.Subprotocols, o.Binary, o.BinaryOnly = []string{"mqtt", "mqttv3.1"}, true, true
	if o.Path == websocket.DefaultPath {
		o.OtherPath = "/mqtt" // the default of Paho
	}
	return websocket.NewListener(ln, o)
}
