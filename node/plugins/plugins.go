// Package plugins lists the RabbitMQ plugins whose features are built in, and reads and writes the
// enabled_plugins file. The node, the configuration loader and rabbitmq-plugins use it.
package plugins

import (
	"slices"
	"strings"
)

// Plugin is a plugin whose feature is built in.
type Plugin struct {
	Name, Description string
	// Needs lists the plugins that RabbitMQ enables as dependencies of this one.
	Needs []string
	// Key is the configuration key that enabling the plugin sets to Value, which turns its feature on.
	Key, Value string
	// Listens marks a plugin that opens ports.
	Listens bool
}

// AlwaysRuns reports whether the plugin's feature is active even if the plugin is not enabled.
func (p Plugin) AlwaysRuns() bool { return p.Key == "" && !p.Listens }

// The plugins that open ports.
const (
	STOMP    = "rabbitmq_stomp"
	WebSTOMP = "rabbitmq_web_stomp"
	Stream   = "rabbitmq_stream"
	MQTT     = "rabbitmq_mqtt"
	WebMQTT  = "rabbitmq_web_mqtt"
)

// Enables reports whether a list enables a plugin, directly or as a dependency.
func Enables(list []string, name string) bool {
	return slices.ContainsFunc(list, func(listed string) bool {
		p, _ := Find(listed)
		if served, ok := strings.CutSuffix(listed, "_examples"); ok { // not built in
			p.Needs = []string{served}
		}
		return listed == name || Enables(p.Needs, name)
	})
}

// The keys that turn on the message interceptors.
const (
	TimestampKey   = "message_interceptors.incoming.set_header_timestamp.overwrite"
	RoutingNodeKey = "message_interceptors.incoming.set_header_routing_node.overwrite"
)

// BuiltIn returns the built-in plugins, sorted by name.
func BuiltIn() []Plugin {
	http, discovery := []string{"rabbitmq_management_agent", "rabbitmq_web_dispatch"}, []string{"rabbitmq_peer_discovery_common"}
	const management, prometheus, federation, shovel = "rabbitmq_management", "rabbitmq_prometheus", "rabbitmq_federation", "rabbitmq_shovel"
	return []Plugin{
		{Name: "rabbitmq_amqp1_0", Description: "AMQP 1.0"},
		{Name: "rabbitmq_auth_backend_cache", Description: "Caches the responses of another backend"},
		{Name: "rabbitmq_auth_backend_http", Description: "Logins and permissions from an HTTP server"},
		{Name: "rabbitmq_auth_backend_ldap", Description: "Logins and permissions from an LDAP server"},
		{Name: "rabbitmq_auth_backend_oauth2", Description: "Logins and permissions from OAuth 2 tokens"},
		{Name: "rabbitmq_auth_mechanism_ssl", Description: "Logins by client certificate"},
		{Name: "rabbitmq_consistent_hash_exchange", Description: "The exchange type x-consistent-hash"},
		{Name: "rabbitmq_delayed_message_exchange", Description: "The exchange type x-delayed-message"},
		{Name: "rabbitmq_event_exchange", Description: "Events in the exchange amq.rabbitmq.event", Key: "event_exchange.enabled", Value: "true"},
		{Name: "rabbitmq_exchange_federation", Description: "Federated exchanges", Needs: []string{federation + "_common"}},
		{Name: federation, Description: "Federated exchanges and queues", Needs: []string{"rabbitmq_exchange_federation", "rabbitmq_queue_federation"}},
		{Name: federation + "_common", Description: "Federation upstreams"},
		{Name: federation + "_management", Description: "The status of federation links in the HTTP API", Needs: []string{federation, management}},
		{Name: federation + "_prometheus", Description: "Metrics of federation links", Needs: []string{federation, prometheus}},
		{Name: "rabbitmq_jms_topic_exchange", Description: "The exchange type x-jms-topic"},
		{Name: management, Description: "The HTTP API and the web UI", Needs: http},
		{Name: "rabbitmq_management_agent", Description: "Statistics for the HTTP API"},
		{Name: "rabbitmq_message_deduplication", Description: "Deduplication in exchanges and queues"},
		{Name: "rabbitmq_message_timestamp", Description: "Adds the arrival time to messages", Key: TimestampKey, Value: "false"},
		{Name: MQTT, Description: "MQTT 3.1, 3.1.1 and 5.0", Listens: true},
		{Name: "rabbitmq_peer_discovery_common", Description: "Cluster formation"},
		{Name: "rabbitmq_peer_discovery_k8s", Description: "Cluster formation in a StatefulSet", Needs: discovery},
		{Name: prometheus, Description: "Metrics for Prometheus", Needs: http},
		{Name: "rabbitmq_queue_federation", Description: "Federated queues", Needs: []string{federation + "_common"}},
		{Name: "rabbitmq_random_exchange", Description: "The exchange type x-random"},
		{Name: "rabbitmq_recent_history_exchange", Description: "The exchange type x-recent-history"},
		{Name: "rabbitmq_routing_node_stamp", Description: "Adds the name of the receiving node to messages", Key: RoutingNodeKey, Value: "false"},
		{Name: "rabbitmq_sharding_exchange", Description: "The exchange type x-modulus-hash"},
		{Name: shovel, Description: "Dynamic shovels"},
		{Name: shovel + "_management", Description: "The status of shovels in the HTTP API", Needs: []string{shovel, management}},
		{Name: shovel + "_prometheus", Description: "Metrics of shovels", Needs: []string{shovel, prometheus}},
		{Name: STOMP, Description: "STOMP 1.0 to 1.2", Listens: true},
		{Name: Stream, Description: "The stream protocol", Listens: true},
		{Name: Stream + "_management", Description: "Stream clients in the HTTP API", Needs: []string{Stream, management}, Listens: true},
		{Name: "rabbitmq_web_dispatch", Description: "The HTTP listeners"},
		{Name: WebMQTT, Description: "MQTT over WebSocket", Needs: []string{MQTT}, Listens: true},
		{Name: WebSTOMP, Description: "STOMP over WebSocket", Needs: []string{STOMP}, Listens: true},
	}
}

// Find returns the built-in plugin with the given name.
func Find(name string) (Plugin, bool) {
	all := BuiltIn()
	if i := slices.IndexFunc(all, func(p Plugin) bool { return p.Name == name }); i >= 0 {
		return all[i], true
	}
	return Plugin{}, false
}

// Default returns the plugins that are treated as enabled if there is no file: those that always run.
func Default() (names []string) {
	for _, p := range BuiltIn() {
		if p.AlwaysRuns() {
			names = append(names, p.Name)
		}
	}
	return names
}

// TurnedOnBy reports whether an effective setting turns the plugin's feature on.
func (p Plugin) TurnedOnBy(key, value string) bool {
	return p.Key == key && (p.Value != "true" || value == "true") // an interceptor runs with either value
}

// Active returns the plugins whose features a node provides. on names the plugins that have open ports, or
// whose keys are set.
func Active(on []string) (names []string) {
	for _, p := range BuiltIn() {
		if p.AlwaysRuns() || slices.Contains(on, p.Name) || p.Name == Stream+"_management" && slices.Contains(on, Stream) {
			names = append(names, p.Name)
		}
	}
	return names
}

// Consequence returns a sentence that tells the user what is missing because a plugin is not built in.
func Consequence(name string) string {
	for _, row := range [][2]string{
		{"web_amqp", "set web_amqp.tcp.port to open a WebSocket port for AMQP"},
		{"web_stomp_examples web_mqtt_examples", "the example pages are not served"},
		{"sharding", "exchanges of the type x-modulus-hash work, but their queues must be declared and bound by clients"},
		{"lvc_exchange", "its exchange type cannot be declared"},
		{"peer_discovery", "nodes discover each other only through cluster.join, DNS or a StatefulSet"},
		{"tracing", "no trace files are written; trace_on publishes to amq.rabbitmq.trace"},
		{"top", "there are no Erlang processes to list"},
		{"auth_backend_internal_loopback", "use the internal backend with loopback_users"},
	} {
		if slices.ContainsFunc(strings.Fields(row[0]), func(p string) bool { return strings.HasPrefix(name, "rabbitmq_"+p) }) {
			return row[1]
		}
	}
	return "Warren cannot load Erlang plugins"
}
