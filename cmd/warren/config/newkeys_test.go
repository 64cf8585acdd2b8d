package config

import (
	"strings"
	"testing"
)

// newKeys has the keys that RabbitMQ 4.4 has added. TestRabbitMQKeyClassification covers all keys, one at a time.
const newKeys = `
auth_backends.1 = oauth2
auth_http.max_get_query_size = 4096
auth_http.pool_size = 10
auth_oauth2.issuer = https://id.example
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.discovery.verify_https_endpoints = true
auth_oauth2.discovery.verify_issuer = true
auth_oauth2.oauth_providers.p.issuer = https://p.example
auth_oauth2.oauth_providers.p.discovery.verify_https_endpoints = false
auth_oauth2.oauth_providers.p.discovery.verify_issuer = false
auth_oauth2.resource_servers.r.id = r
auth_oauth2.resource_servers.r.scope_pattern_syntax = wildcard
auth_oauth2.scope_pattern_syntax = regex
consumer_timeout_response = close_channel
event_exchange.runtime_parameters.include_value = true
listeners.startup_delay = 5
listeners.tcp.1 = unix:/tmp/amqp.sock:0
management.listeners.ssl.a = 15671
management.listeners.tcp.a = 127.0.0.1:15672
management.listeners.tcp.b = 15673
management.polling_consumer.max_messages = 100
management.polling_consumer.max_payload_bytes = 100000
management.ssl.certfile = c
management.ssl.keyfile = k
max_channels = 100
max_connections = 100
mqtt.max_topic_filters_per_packet = 10
mqtt.max_user_properties_per_packet = 10
policies.max_definition_size = 10000
policies.max_name_length = 100
prometheus.listeners.ssl.a = 15691
prometheus.listeners.tcp.a = 15693
prometheus.ssl.certfile = c
prometheus.ssl.keyfile = k
quorum_queue.member_placement_tag = zone
runtime_parameters.global.max_name_length = 100
runtime_parameters.global.max_value_size = 10000
sole_connection.default_timeout = 5000
sole_connection.leader_wait_retry_timeout = 5000
sole_connection.tick_interval = 5000
stomp.max_connections = 7
stomp.max_prefetch_count = 100
`

func TestNewKeysOfRabbitMQLoadTogether(t *testing.T) {
	c, err := loadText(t, newKeys, nil)
	if err != nil {
		t.Fatal(err)
	}

	got := strings.Join([]string{c.AMQPListen, c.HTTPListen, c.HTTPTLS.Listen, c.MetricsListen, c.MetricsTLS.Listen}, " ")
	if want := "unix:/tmp/amqp.sock:0 127.0.0.1:15672,:15673 :15671 :15693 :15691"; got != want {
		t.Errorf("the node listens on %s, want %s", got, want)
	}
}

func TestVariableThatTheFileUsesHasNoOtherMeaning(t *testing.T) {
	c, err := loadText(t, "cluster_name = $(RABBITMQ_VM_MEMORY_HIGH_WATERMARK)", map[string]string{"RABBITMQ_VM_MEMORY_HIGH_WATERMARK": "blue"})
	if err != nil || c.ClusterName != "blue" {
		t.Errorf("got the name %q, %v", c.ClusterName, err)
	}
}
