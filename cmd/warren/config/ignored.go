package config

import (
	"regexp"
	"slices"
	"strings"

	"warren/internal/typo"
	"warren/node/settings"
)

// ignoredKeys are the keys of RabbitMQ's configuration files (4.4) that have no effect, because the feature
// is absent or works differently. * matches one part of a key, and a trailing ** matches the rest.
//
// No key here restricts access: such a key is either supported or listed in restrictions. A wildcard is
// allowed only for a user-defined name, or for a family in which no key restricts access to a port of this
// node. Anywhere else it would hide a mistyped restriction.
var ignoredKeys = strings.Fields(`
num_acceptors.ssl num_acceptors.tcp socket_writer.gc_threshold
reverse_dns_lookups erlang.K ssl_allow_poodle_attack ssl_options
ssl_handshake_timeout listeners.startup_delay
tcp_listen_options.backlog tcp_listen_options.buffer tcp_listen_options.delay_send tcp_listen_options.dontroute
tcp_listen_options.exit_on_close tcp_listen_options.fd tcp_listen_options.port tcp_listen_options.priority tcp_listen_options.tos
tcp_listen_options.high_msgq_watermark tcp_listen_options.high_watermark tcp_listen_options.low_msgq_watermark
tcp_listen_options.low_watermark tcp_listen_options.send_timeout tcp_listen_options.send_timeout_close
definitions.hashing.algorithm definitions.tls.**
metadata_store.khepri.**
default_worker_pool_size
default_policies.operator.**
ranch_connection_max consumer_disconnected_timeout consumer_timeout_response
sole_connection.default_timeout sole_connection.leader_wait_retry_timeout sole_connection.tick_interval
policies.max_definition_size policies.max_name_length runtime_parameters.global.max_name_length runtime_parameters.global.max_value_size
max_message_size.** exchange_max
vm_memory_high_watermark_paging_ratio memory_monitor_interval vm_memory_calculation_strategy
cluster_partition_handling cluster_partition_handling.** delegate_count
mirroring_sync_batch_size mirroring_sync_max_throughput cluster_formation.**
cluster_keepalive_interval queue_master_locator queue_leader_locator collect_statistics collect_statistics_interval
hipe_compile mnesia_table_loading_retry_timeout mnesia_table_loading_retry_limit message_store_shutdown_timeout
queue_index_embed_msgs_below background_gc_enabled background_gc_target_interval vhost_restart_strategy
motd_file sasl.**
log.console.use_colors log.console.color_esc_seqs.* log.console.formatter.**
log.exchange log.exchange.** log.journald log.journald.** log.syslog log.syslog.**
log.file.rotation.* log.file.formatter.**
log.connection.** log.channel.** log.mirroring.** log.queue.** log.federation.** log.upgrade.** log.ra.** log.default.** log.prelaunch.**
log.user.** log.summarize_process_state log.error_logger_format_depth
deprecated_features.permit.* net_ticktime distribution.listener.port_range.min distribution.listener.port_range.max sysmon_handler.**
raft.segment_max_entries raft.wal_max_size_bytes raft.wal_max_entries raft.wal_hibernate_after raft.wal_max_batch_size
raft.snapshot_chunk_size raft.data_dir raft.adaptive_failure_detector.*
classic_queue.** quorum_queue.** runtime_parameters.limits.* message_interceptors.** amqp1_0.** amqp_client.**
amqp10_client.** channel_interceptor.priorities.* credentials_obfuscation.* event_exchange.protocol event_exchange.runtime_parameters.include_value
web_stomp_examples.** web_mqtt_examples.**
mqtt.num_acceptors.ssl mqtt.num_acceptors.tcp mqtt.login_timeout mqtt.tcp_listen_options mqtt.durable_queue_type mqtt.mailbox_soft_limit
mqtt.retained_message_store mqtt.retained_message_store.max_messages mqtt.retained_message_store.max_size_bytes
mqtt.retained_message_store_dets_sync_interval mqtt.message_interceptors.**
mqtt.max_topic_filters_per_packet mqtt.max_user_properties_per_packet
web_mqtt.num_acceptors.ssl web_mqtt.num_acceptors.tcp web_mqtt.tcp.backlog web_mqtt.hsts.policy
web_mqtt.cowboy_opts.* web_mqtt.ws_opts.* web_mqtt.use_file_handle_cache
stomp.num_acceptors.ssl stomp.num_acceptors.tcp stomp.login_timeout stomp.max_frame_size_unauthenticated stomp.tcp_listen_options
stomp.max_prefetch_count
stream.num_acceptors.ssl stream.num_acceptors.tcp stream.initial_credits stream.credits_required_for_unblocking stream.ssl_cert_login
stream.data_dir stream.read_ahead stream.read_ahead_limit stream.replication.** stream.tcp_listen_options
web_stomp.num_acceptors.ssl web_stomp.num_acceptors.tcp web_stomp.tcp.backlog web_stomp.hsts.policy
web_stomp.cowboy_opts.* web_stomp.ws_opts.* web_stomp.use_file_handle_cache
federation.** shovel.** tracing.** aws.**
rabbitmqctl.** secure.**
http_dispatch.access_log_dir management_agent.disable_metrics_collector management_agent.filter_aggregated_queue_metrics_pattern
management.http_log_dir management.delegate_count management.db_cache_multiplier
management.cors.** management.disable_metrics_collector
management.disable_stats management.enable_queue_totals management.rates_mode management.sample_retention_policies.*.*
management.credential_encryption_secret management.polling_consumer.max_messages management.polling_consumer.max_payload_bytes
management.tcp.shutdown_timeout
management.listener.ssl_opts management.listener.server.*
management.oauth_response_type management.oauth_metadata_url management.oauth_initiated_logon_type management.oauth_resource_servers.*.**
management.enable_uaa management.uaa_client_id management.uaa_client_secret management.uaa_location
prometheus.filter_aggregated_queue_metrics_pattern
prometheus.tcp.shutdown_timeout
auth_http.max_get_query_size auth_http.pool_size
auth_cache.cache_module auth_http.authorization_failure_disclosure auth_http.ssl_options auth_ldap.log auth_ldap.ssl_options
auth_http.ssl_options.hostname_verification auth_http.ssl_options.fail_if_no_peer_cert
auth_ldap.ssl_options.hostname_verification auth_ldap.ssl_options.fail_if_no_peer_cert
` + socketOptionKeys("mqtt", "stomp", "stream"))

// socketOptionKeys returns RabbitMQ's keys for the socket options of single protocols, separated by spaces.
func socketOptionKeys(protocols ...string) (keys string) {
	const options = `backlog buffer delay_send dontroute exit_on_close fd port priority tos high_msgq_watermark high_watermark
		low_msgq_watermark low_watermark send_timeout send_timeout_close keepalive nodelay linger.* recbuf sndbuf`
	for _, protocol := range protocols {
		for option := range strings.FieldsSeq(options) {
			keys += " " + protocol + ".tcp_listen_options." + option
		}
	}
	return keys
}

func isIgnoredKey(key string) bool { return matchesAnyPattern(ignoredKeys, key) }

// ignoredKeyWarnings returns the warnings for ignored keys whose lack of effect a user would notice.
func ignoredKeyWarnings() []struct{ keys, values, text string } {
	return []struct{ keys, values, text string }{ // empty values matches everything except false, none and infinity
		{"log.syslog log.journald", "true", "the log is not sent to syslog or journald; forward the console output with the service manager"},
		{"event_exchange.protocol", "amqp_1_0", "events have the format of AMQP 0-9-1"},
		{"event_exchange.runtime_parameters.include_value", "true", "events have the values only of limits and operator policies, because others may contain credentials"},
		{"consumer_timeout_response", "close_channel", "a consumer timeout requeues the overdue message, and closes no channel"},
		{"quorum_queue.member_placement_tag", "", "replicas are spread over the zones that node.zone names"},
		{"listeners.startup_delay", "", "the client ports open when the node has joined its cluster"},
		{"policies.* runtime_parameters.global.*", "", "the sizes of names and values have fixed limits"},
		{"management.polling_consumer.*", "", "the messages that one HTTP request can fetch have fixed limits"},
		{"mqtt.max_topic_filters_per_packet mqtt.max_user_properties_per_packet", "", "mqtt.max_packet_size_authenticated limits the size of packets"},
		{"stomp.max_prefetch_count", "", "a subscription's prefetch-count can be up to 65535"},
		{"log.exchange", "true", "the log is not published to amq.rabbitmq.log"},
		{"log.connection.file log.channel.file log.queue.file", "", "these records stay in the main log"},
		{"log.*.formatter.json.* log.*.formatter.plaintext.* log.*.formatter.time_format log.*.formatter.level_format", "", "log fields keep their default names and formats"},
		{"deprecated_features.permit.*", "false", "deprecated features cannot be disabled"},
		{"queue_leader_locator queue_master_locator", "client-local", "the placement of queue leaders is not configurable"},
		{"reverse_dns_lookups", "true", "connections are listed by IP address"},
		{"ssl_handshake_timeout", "", "handshake_timeout also limits the TLS handshake"},
		{"ranch_connection_max", "", "connections are limited only by connection_max"},
		{"runtime_parameters.limits.*", "", "the number of runtime parameters is not limited"},
		{"management.disable_stats management.disable_metrics_collector management_agent.disable_metrics_collector", "true", "the HTTP API and the web UI still show statistics"},
		{"default_policies.operator.*.classic_queues.ha_mode", "", "every durable queue is replicated, regardless of its policy"},
		{"cluster_partition_handling", "ignore autoheal", "in a partition, only the side with a majority serves durable queues"},
		{"shovel.topology.predeclared", "true", "shovels declare missing queues, unless they have src-predeclared and dest-predeclared"},
		{"mqtt.durable_queue_type", "classic", "the queue of every persistent session is replicated"},
		{"mqtt.mailbox_soft_limit", "", "mqtt.max_queued_bytes limits the messages that wait for a client"},
		{"mqtt.retained_message_store mqtt.retained_message_store.*", "", "retained messages are replicated, and mqtt.retained_max_bytes limits them"},
		{"mqtt.message_interceptors.**", "", "MQTT messages get no annotation with the client ID"},
		{"mqtt.tcp_listen_options.** stomp.tcp_listen_options.** stream.tcp_listen_options.**", "", "the keys under tcp_listen_options apply to all client protocols"},
		{"mqtt.login_timeout stomp.login_timeout", "", "handshake_timeout applies to all client protocols"},
		{"stomp.max_frame_size_unauthenticated", "", "frames are limited to 64 KiB before the login"},
		{"web_mqtt.hsts.policy web_stomp.hsts.policy", "", "the WebSocket handshake has no Strict-Transport-Security header"},
		{"web_mqtt.ws_opts.compress web_stomp.ws_opts.compress", "true", "messages over WebSocket are not compressed"},
		{"web_mqtt.ws_opts.max_frame_size", "", "mqtt.max_packet_size_authenticated limits the size of packets"},
		{"web_mqtt.ws_opts.idle_timeout", "", "only MQTT's keep-alive closes an idle connection"},
		{"web_stomp.ws_opts.max_frame_size", "", "stomp.max_frame_size limits the size of frames"},
		{"web_stomp.ws_opts.idle_timeout", "", "only STOMP heartbeats close an idle connection"},
	}
}

// warnIgnoredKey adds advice for an ignored key if its value would have had a visible effect.
func warnIgnoredKey(c *settings.Config, key, value string) {
	value = spellBool(value)
	for _, row := range ignoredKeyWarnings() {
		isNoticeable := slices.Contains(strings.Fields(row.values), value) || row.values == "" && !slices.Contains([]string{"false", "none", "infinity"}, value)
		if advice := key + " has no effect: " + row.text; isNoticeable && matchesAnyPattern(strings.Fields(row.keys), key) && !slices.Contains(c.Advice, advice) {
			c.Advice = append(c.Advice, advice)
		}
	}
}

// lenientPrefixes are the key prefixes under which unknown keys are tolerated. Files that earlier Warren
// releases accepted have keys under these prefixes that RabbitMQ 4.4 does not know.
var lenientPrefixes = strings.Fields(`management. prometheus. tcp_listen_options. distribution.listener.`)

// typoTolerantKeys matches the keys under lenientPrefixes whose misspellings earlier releases accepted,
// unless the misspelled key contained a word that suggests access control.
var typoTolerantKeys = regexp.MustCompile(`^(oauth_|listener\.|ssl\.[^l])`)

// isToleratedKey reports whether an unknown key has one of lenientPrefixes, and does not look like an attempt
// to restrict access.
func (r *configReader) isToleratedKey(key, value string) bool {
	for _, family := range lenientPrefixes {
		name, ok := strings.CutPrefix(key, family)
		if !ok {
			continue
		}
		var known []string
		for _, k := range r.effectiveKeys() {
			if rest, ok := strings.CutPrefix(k, family); ok && !typoTolerantKeys.MatchString(rest) {
				known = append(known, rest)
			}
		}
		turnsOff := strings.Contains(name, "enable") && spellBool(value) != "true"
		return !turnsOff && !typo.MayRestrict(name, known)
	}
	return false
}

func matchesAnyPattern(patterns []string, key string) bool {
	parts := strings.Split(key, ".")
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matchParts(strings.Split(pattern, "."), parts) })
}

func matchParts(pattern, parts []string) bool {
	for i, part := range pattern {
		switch {
		case i >= len(parts):
			return false
		case part == "**":
			return true
		case part != "*" && part != parts[i]:
			return false
		}
	}
	return len(pattern) == len(parts)
}
