package node

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"warren/management/api"
	"warren/node/listener"
	"warren/node/plugins"
	"warren/node/settings"
)

// Plugins returns the list of plugins that the node last applied, and the plugins whose features are on.
func (n *Node) Plugins() api.Plugins {
	c := n.liveCfg.Load()
	settings := c.Environment()
	var on []string
	for _, kind := range clientListeners {
		if len(n.ports.For(kind.use)) > 0 {
			on = append(on, kind.plugin)
		}
	}
	for _, p := range plugins.BuiltIn() {
		if p.Key != "" && slices.ContainsFunc(settings, func(s api.Setting) bool { return p.TurnedOnBy(s.Key, s.Value) }) {
			on = append(on, p.Name)
		}
	}
	return api.Plugins{PluginList: c.Plugins, Active: plugins.Active(on)}
}

// ConfigFiles returns the files that the node read when it started.
func (n *Node) ConfigFiles() []string { return n.cfg.ConfigFiles }

// ApplyPlugins loads the configuration as a restart would, and starts and stops the plugins whose state
// differs. The ports of the other plugins stay as they are. After an error, nothing has changed.
func (n *Node) ApplyPlugins() error {
	if n.cfg.Reread == nil {
		return errors.New("this node cannot read its configuration again: restart it")
	}
	n.configMu.Lock()
	defer n.configMu.Unlock()
	next, err := n.cfg.Reread()
	if err != nil {
		return fmt.Errorf("the configuration cannot be loaded: %w", err)
	}
	next.MQTT.Optional = false // the operator waits for the result
	cfg := *n.liveCfg.Load()
	var added []listener.Endpoint
	var removed []*listener.Listener
	for _, kind := range clientListeners {
		open := n.ports.For(kind.use)
		wanted := slices.DeleteFunc(next.Places(), func(e listener.Endpoint) bool { return e.Use != kind.use })
		sameListing := plugins.Enables(cfg.Plugins.Names, kind.plugin) == plugins.Enables(next.Plugins.Names, kind.plugin)
		wasWanted := slices.ContainsFunc(n.liveCfg.Load().Places(), func(e listener.Endpoint) bool { return e.Use == kind.use }) // an optional port may be closed
		if kind.plugin == "" || sameListing && wasWanted == (len(wanted) > 0) {
			continue
		}
		kind.adopt(&cfg, &next)
		for _, l := range open {
			same := func(e listener.Endpoint) bool { return e.Address == l.Address && (e.TLS == nil) == (l.TLS == nil) }
			if at := slices.IndexFunc(wanted, same); at >= 0 {
				wanted = slices.Delete(wanted, at, at+1)
			} else {
				removed = append(removed, l)
			}
		}
		added = append(added, wanted...)
	}
	if err := adoptSharedTLS(&cfg, &next, added); err != nil {
		return err
	}
	if err := n.keepMQTTOptions(&cfg, added); err != nil {
		return err
	}
	if err := n.ports.Add(added, n.slog); err != nil {
		return err
	}
	for _, l := range removed {
		n.closePortLocked(l)
		n.slog.Info("stopped listening for "+string(l.Use)+" connections", "address", l.Addr().String())
	}
	for _, e := range added {
		n.slog.Info("listening for "+string(e.Use)+" connections", "address", e.Address, "tls", e.TLS != nil)
	}
	for _, advice := range next.Advice { // such as the reason for which MQTT stays off
		if !slices.Contains(cfg.Advice, advice) {
			n.slog.Warn("configuration warning", "advice", advice)
		}
	}
	cfg.Plugins, cfg.Events, cfg.Interceptors = next.Plugins, next.Events, next.Interceptors
	n.liveCfg.Store(&cfg)
	n.broker.Retained.SetMaxBytes(cfg.MQTT.RetainedBytesMax)
	n.clients.Configure(n.frontendConfig(&cfg))
	n.serveNewPortsLocked()
	return nil
}

// adoptSharedTLS records the options of added ports that share AMQP's TLS options. Otherwise the restart after
// join_cluster would open those ports with older options. It fails if AMQP's own port still has older ones.
func adoptSharedTLS(live, next *settings.Config, added []listener.Endpoint) error {
	if !slices.ContainsFunc(added, func(e listener.Endpoint) bool { return e.TLS == &next.AMQPTLS.Options }) {
		return nil
	}
	if live.AMQPTLS.Listen != "" && !reflect.DeepEqual(live.AMQPTLS.Options, next.AMQPTLS.Options) {
		return errors.New("ssl_options have changed since the node started: add --offline, and restart the node")
	}
	live.AMQPTLS.Options = next.AMQPTLS.Options
	return nil
}
