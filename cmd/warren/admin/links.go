package admin

import (
	"cmp"
	"strings"
)

// linkCommands returns the commands for shovels and federation. The fields of a command that declares a link
// become the keys of the link's runtime parameter.
func linkCommands() []command {
	const (
		shovel   = "name source_uri destination_uri source_queue? source_exchange? source_exchange_routing_key? destination_queue? destination_exchange? destination_exchange_routing_key? ackmode? reconnect_delay? predeclared_source? predeclared_destination?"
		shovel10 = "name source_uri destination_uri source_address destination_address ackmode? reconnect_delay?"
		upstream = "name uri ackmode? reconnect_delay? prefetch_count? trust_user_id? queue_name? consumer_tag? exchange_name? queue_type? max_hops? ttl? message_ttl?"
	)
	return []command{
		{"shovels declare_amqp091", "PUT parameters/shovel/{vhost}/{name}", shovel, "shovel declared"},
		{"shovels declare_amqp10", "PUT parameters/shovel/{vhost}/{name}", shovel10, "shovel declared"},
		{"shovels delete", "DELETE parameters/shovel/{vhost}/{name}", "name", "shovel deleted"},
		{"shovels list", "GET shovels/{scope}", "", "vhost name state node"},
		{"shovels list_all", "GET shovels", "", "vhost name state node"},
		{
			"federation declare_upstream,federation declare_upstream_for_queues,federation declare_upstream_for_exchanges",
			"PUT parameters/federation-upstream/{vhost}/{name}", upstream, "upstream declared",
		},
		{"federation delete_upstream", "DELETE parameters/federation-upstream/{vhost}/{name}", "name", "upstream deleted"},
		{"federation list_all_upstreams", "GET parameters/federation-upstream", "", "vhost name"},
		{"federation list_all_links", "GET federation-links", "", "vhost id upstream type status node"},
	}
}

// declaresLink reports whether the command declares a shovel or a federation upstream.
func (c command) declaresLink() bool {
	return c.hasName("shovels declare_amqp091") || c.hasName("shovels declare_amqp10") || c.hasName("federation declare_upstream")
}

// linkValue converts a command's fields to the value of a runtime parameter.
func linkValue(fields map[string]any) map[string]any {
	specialKeys := map[string]string{
		"ackmode": "ack-mode", "predeclared_source": "src-predeclared", "predeclared_destination": "dest-predeclared",
		"queue_name": "queue", "exchange_name": "exchange", "ttl": "expires",
	}
	keyReplacer := strings.NewReplacer("source_", "src-", "destination_", "dest-", "_routing_", "-", "_", "-")
	value := map[string]any{}
	for name, v := range fields {
		value[cmp.Or(specialKeys[name], keyReplacer.Replace(name))] = v
	}
	if value["src-address"] != nil {
		value["src-protocol"], value["dest-protocol"] = "amqp10", "amqp10"
	}
	return value
}
