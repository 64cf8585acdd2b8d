package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/management/api"
	"warren/node/plugins"
	"warren/node/settings"
)

// protocol describes the configuration keys of a plugin that opens its own ports.
type protocol struct {
	plugin, prefix string
	portKeys       string // patterns of the keys that open a port
	// defaultPort is the entry that enabling the plugin implies, unless a file has a key that begins with
	// replacedBy.
	defaultPort entry
	replacedBy  string
	servedBy    string // the prefix of another protocol that also uses this protocol's keys
}

var protocols = []protocol{
	{
		plugin: plugins.WebSTOMP, prefix: "web_stomp.", portKeys: "web_stomp.port web_stomp.*.port web_stomp.*.ip web_stomp.*.listen web_stomp.*.listener",
		defaultPort: entry{key: "web_stomp.tcp.port", value: "15674"}, replacedBy: "web_stomp.tcp.listen",
	},
	{
		plugin: plugins.STOMP, prefix: "stomp.", portKeys: "stomp.listeners.*.**", servedBy: "web_stomp.",
		defaultPort: entry{key: "stomp.listeners.tcp.default", value: "61613"}, replacedBy: "stomp.listeners.tcp",
	},
	{
		plugin: plugins.WebMQTT, prefix: "web_mqtt.", portKeys: "web_mqtt.*.port web_mqtt.*.ip web_mqtt.*.listen web_mqtt.*.listener",
		defaultPort: entry{key: "web_mqtt.tcp.port", value: "15675"}, replacedBy: "web_mqtt.tcp.listen",
	},
	{
		plugin: plugins.MQTT, prefix: "mqtt.", portKeys: "mqtt.listeners.*.**", servedBy: "web_mqtt.",
		defaultPort: entry{key: "mqtt.listeners.tcp.default", value: "1883"}, replacedBy: "mqtt.listeners.tcp",
	},
	{
		plugin: plugins.Stream, prefix: "stream.", portKeys: "stream.listeners.*.**",
		defaultPort: entry{key: "stream.listeners.tcp.default", value: "5552"}, replacedBy: "stream.listeners.tcp",
	},
}

// selectProtocols adds the default ports of the enabled plugins to the entries of the files.
//
// As in RabbitMQ, a protocol's keys open no port if the list of enabled plugins omits its plugin. If there is
// no such list, the keys do open their ports. All entries of a protocol without any port are dropped, so that
// an error in them cannot keep the node from starting.
func (r *configReader) selectProtocols(all []entry, enabled pluginList) ([]entry, error) {
	all = r.dropDisabledWebSocketKeys(r.dropDisabledWebSocketKeys(all, "web_stomp."), "web_mqtt.")
	served := map[string]bool{}
	for _, p := range protocols {
		hasPrefix := func(e entry) bool { return strings.HasPrefix(e.key, p.prefix) }
		if r.withoutMQTT && isMQTTKey(p.prefix) {
			all = r.ignoreEntries(all, hasPrefix)
			continue
		}
		opensPort := func(e entry) bool { return matchesAnyPattern(strings.Fields(p.portKeys), e.key) && e.value != "none" }
		r.describeProtocol(&p, all, enabled.origin == "" && slices.ContainsFunc(all, opensPort))
		switch listed := plugins.Enables(enabled.names, p.plugin); {
		case listed && !slices.ContainsFunc(all, func(e entry) bool { return strings.HasPrefix(e.key, p.replacedBy) }):
			all = slices.Insert(all, 0, entry{p.defaultPort.key, p.defaultPort.value, enabled.origin})
		case !listed && enabled.origin != "" && slices.ContainsFunc(all, opensPort):
			r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("the %s* keys open no port, because %s does not list %s: add the plugin to the list", p.prefix, enabled.origin, p.plugin))
			all = r.ignoreEntries(all, opensPort)
		}
		if served[p.prefix] = slices.ContainsFunc(all, opensPort) || served[p.servedBy] || r.hasFlagOrVariable(p.prefix); !served[p.prefix] {
			all = r.ignoreEntries(all, hasPrefix)
		} else if err := errors.Join(r.protocolErrors[p.prefix]...); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// describeProtocol records what rabbitmq-plugins must know about a protocol to create a list that opens and
// closes no other port than the operator asks for.
func (r *configReader) describeProtocol(p *protocol, all []entry, unlisted bool) {
	list := &r.cfg.Plugins
	if unlisted {
		list.Unlisted = append(list.Unlisted, p.plugin)
	}
	if !slices.ContainsFunc(all, func(e entry) bool { return strings.HasPrefix(e.key, p.replacedBy) || e.key == p.defaultPort.key }) {
		list.Unconfigured = append(list.Unconfigured, p.plugin)
	}
}

// PluginList returns what a node with this environment would find out about its plugins. If the configuration
// is invalid, the result has as much as could be read.
func PluginList(getenv func(string) string) api.PluginList {
	cfg, path := settings.Default(), getenv("WARREN_CONFIG")
	if env, err := extendEnv(path, getenv); err == nil {
		getenv = env.getenv
	}
	if r := newConfigReader(&cfg, getenv); r.readConfig(path) != nil { // the node reports the errors when it starts
		s, _ := findSources(path, getenv)
		_, _ = r.readPlugins(&s)
	}
	return cfg.Plugins
}

// dropDisabledWebSocketKeys drops a WebSocket protocol's keys for the port and IP address if "tcp.listener = none" is
// set. As in RabbitMQ, the order of the keys does not matter.
func (r *configReader) dropDisabledWebSocketKeys(all []entry, prefix string) []entry {
	disabled := false
	for _, e := range all {
		if strings.HasPrefix(e.key, prefix+"tcp.listen") {
			disabled = e.key == prefix+"tcp.listener" && e.value == "none"
		}
	}
	return r.ignoreEntries(all, func(e entry) bool {
		return disabled && slices.Contains([]string{prefix + "port", prefix + "tcp.port", prefix + "tcp.ip"}, e.key)
	})
}

// ignoreEntries removes the entries that shouldIgnore selects, and reports their keys as unused.
func (r *configReader) ignoreEntries(all []entry, shouldIgnore func(entry) bool) (kept []entry) {
	for _, e := range all {
		if shouldIgnore(e) {
			r.cfg.Ignore(e.key)
		} else {
			kept = append(kept, e)
		}
	}
	return kept
}

// hasFlagOrVariable reports whether the command line or the environment sets a key with a prefix.
func (r *configReader) hasFlagOrVariable(prefix string) bool {
	for _, row := range r.table.Rows {
		isSet := func(variable string) bool { return r.getenv(variable) != "" }
		if strings.HasPrefix(row.Key, prefix) && (r.flags.Changed(row.Flag) || slices.ContainsFunc(strings.Fields(row.Env), isSet)) {
			return true
		}
	}
	return false
}
