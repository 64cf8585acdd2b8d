package classic

import "strings"

// application describes how the parameters of an Erlang application are translated.
type application struct {
	prefix   string // the prefix of the application's dotted keys
	scalars  string // parameters whose dotted key is prefix followed by their name
	rules    map[string]rule
	ignored  string // parameters that have no effect and restrict no access; see matchesName
	optional bool   // the application is a protocol that a node serves only if it is enabled
}

// rule translates a parameter. keys is a space-separated list of dotted keys. The first is passed to the
// converter. The others are further keys that set the same parameter.
type rule struct {
	keys    string
	convert converter
}

func (a *application) findRule(name string) (rule, bool) {
	if matchesName(a.scalars, name) {
		return rule{a.prefix + name, scalar}, true
	}
	r, ok := a.rules[name]
	return r, ok
}

// The values of Setting.Protocol for the clients that links use.
const (
	LinkProtocol       = "amqp_client."
	AMQP10LinkProtocol = "amqp10_client."
)

// ignoredApplications lists the Erlang applications whose parameters are ignored. They implement protocols
// and features that Warren lacks, or parts of the Erlang runtime. None of their parameters restricts access
// to a node's ports.
const ignoredApplications = `aten cowboy credentials_obfuscation khepri lager logger mnesia os_mon osiris
	prometheus ra ranch sasl stdlib syslog sysmon_handler autocluster rabbitmq_clusterer rabbitmq_amqp1_0 rabbitmq_aws
	rabbitmq_consistent_hash_exchange rabbitmq_delayed_message_exchange rabbitmq_exchange_federation
	rabbitmq_federation* rabbitmq_message_deduplication rabbitmq_message_timestamp rabbitmq_peer_discovery_*
	rabbitmq_queue_federation rabbitmq_sharding rabbitmq_shovel* rabbitmq_stream_* rabbitmq_top rabbitmq_tracing
	rabbitmq_web_mqtt_examples rabbitmq_web_stomp_examples`

const ignoredWebSocketParameters = "num_tcp_acceptors num_ssl_acceptors num_conns_sup cowboy_opts cowboy_ws_opts sockjs_opts use_file_handle_cache"

func webSocketRules(prefix string) map[string]rule {
	return map[string]rule{
		"tcp_config": {prefix + "tcp", convertOptionalListener}, "ssl_config": {prefix + "ssl", convertOptionalListener},
		"allow_origins": {prefix + "allow_origins", orNone(numberedList(scalar))}, "strict_transport_security": {prefix + "hsts.policy", scalar},
	}
}

// applications returns the applications whose parameters can restrict access.
func applications() map[string]application {
	return map[string]application{
		"rabbit":              rabbitApplication(),
		"rabbitmq_management": managementApplication(),
		"rabbitmq_prometheus": {
			rules: map[string]rule{
				"tcp_config": {"prometheus.tcp", convertOptionalListener}, "ssl_config": {"prometheus.ssl", httpListener()},
				"return_per_object_metrics": {"prometheus.return_per_object_metrics", scalar},
				"authentication":            {"prometheus.authentication", optionList(nil)}, "path": {"prometheus.path", scalar},
			},
			ignored: "filter_aggregated_queue_metrics_pattern",
		},
		"rabbitmq_management_agent":    {ignored: "rates_mode sample_retention_policies disable_metrics_collector force_fine_statistics filter_aggregated_queue_metrics_pattern"},
		"rabbitmq_web_dispatch":        {ignored: "access_log_dir", rules: map[string]rule{"auth_backends": {"http_dispatch.auth_backends", numberedList(convertBackend)}}},
		"rabbitmq_auth_mechanism_ssl":  {rules: map[string]rule{"name_from": {"ssl_cert_login_from", scalar}}},
		"rabbitmq_event_exchange":      {prefix: "event_exchange.", scalars: "vhost", ignored: "protocol"},
		"rabbitmq_auth_backend_ldap":   ldapApplication(),
		"rabbitmq_auth_backend_oauth2": oauthApplication(),
		"rabbitmq_auth_backend_http": {
			prefix:  "auth_http.",
			scalars: "http_method user_path vhost_path resource_path topic_path request_timeout connection_timeout authorization_failure_disclosure",
			rules:   map[string]rule{"ssl_options": {"auth_http.ssl_options", tlsOptions(nil)}},
			ignored: "ssl_hostname_verification",
		},
		"rabbitmq_auth_backend_cache": {
			prefix: "auth_cache.", scalars: "cache_ttl cache_refusals", ignored: "cache_module cache_module_args",
			rules: map[string]rule{"cached_backend": {"auth_cache.cached_backend", convertBackend}},
		},
		"rabbitmq_stomp": {
			prefix: "stomp.", optional: true,
			scalars: `default_vhost default_topic_exchange default_nack_requeue implicit_connect ssl_cert_login proxy_protocol hide_server_info
				max_frame_size max_frame_size_unauthenticated login_timeout max_connections max_prefetch_count`,
			rules: map[string]rule{
				"tcp_listeners": {"stomp.listeners.tcp", orNone(numberedList(convertListener))}, "ssl_listeners": {"stomp.listeners.ssl", orNone(numberedList(convertListener))},
				"default_user": {"stomp.default_user stomp.default_pass", convertSTOMPUser}, "tcp_listen_options": {"stomp.tcp_listen_options", convertSocketOptions},
			},
			ignored: "num_tcp_acceptors num_ssl_acceptors num_conns_sups trailing_lf",
		},
		"rabbitmq_stream": {
			prefix: "stream.", optional: true,
			scalars: `advertised_host advertised_port advertised_tls_host advertised_tls_port frame_max initial_frame_max heartbeat proxy_protocol
				max_connections max_super_stream_partitions max_uncompressed_sub_entry_batch_size`,
			rules: map[string]rule{
				"tcp_listeners": {"stream.listeners.tcp", orNone(numberedList(convertListener))}, "ssl_listeners": {"stream.listeners.ssl", orNone(numberedList(convertListener))},
				"tcp_listen_options": {"stream.tcp_listen_options", convertSocketOptions},
			},
			ignored: "num_tcp_acceptors num_ssl_acceptors initial_credits credits_required_for_unblocking connection_negotiation_step_timeout ssl_cert_login",
		},
		"rabbitmq_web_stomp": {
			prefix: "web_stomp.", optional: true, scalars: "port ws_path ws_frame use_http_auth proxy_protocol max_connections",
			rules: webSocketRules("web_stomp."), ignored: ignoredWebSocketParameters,
		},
		"rabbitmq_mqtt": {
			prefix: "mqtt.", optional: true,
			scalars: `vhost exchange allow_anonymous default_user default_pass ssl_cert_login ssl_cert_client_id_from ssl_cert_login_san_type
				ssl_cert_login_san_index disconnect_on_unauthorized sparkplug prefetch topic_alias_maximum max_connections proxy_protocol
				max_packet_size_unauthenticated max_packet_size_authenticated max_session_expiry_interval_seconds subscription_ttl
				login_timeout durable_queue_type mailbox_soft_limit`,
			rules: map[string]rule{
				"tcp_listeners": {"mqtt.listeners.tcp", orNone(numberedList(convertListener))}, "ssl_listeners": {"mqtt.listeners.ssl", orNone(numberedList(convertListener))},
				"tcp_listen_options": {"mqtt.tcp_listen_options", convertSocketOptions},
			},
			ignored: "num_tcp_acceptors num_ssl_acceptors num_conns_sups retained_message_store* message_interceptors",
		},
		"rabbitmq_web_mqtt": {
			prefix: "web_mqtt.", optional: true, scalars: "ws_path proxy_protocol max_connections",
			rules: webSocketRules("web_mqtt."), ignored: ignoredWebSocketParameters,
		},
		"amqp_client":   linkClient(LinkProtocol),
		"amqp10_client": linkClient(AMQP10LinkProtocol),
		"ssl": {
			rules:   map[string]rule{"versions": {"ssl.versions", convertTLSVersions}, "protocol_version": {"ssl.versions", convertTLSVersions}},
			ignored: "session_* server_session_* client_session_* bypass_pem_cache ssl_pem_cache_clean alert_timeout",
		},
		"kernel": {
			rules: map[string]rule{"inet_dist_use_interface": {"distribution.listener.interface", convertIPAddress}},
			ignored: `inet_dist_listen_min inet_dist_listen_max inet_dist_listen_options inet_dist_connect_options inet_default_connect_options
				inet_default_listen_options inetrc net_* logger* error_logger* shell_* prevent_overlapping_partitions`,
		},
	}
}

func rabbitApplication() application {
	return application{
		scalars: `cluster_name default_user default_pass default_vhost default_queue_type anonymous_login_user anonymous_login_pass
			frame_max initial_frame_max channel_max channel_max_per_node connection_max consumer_max_per_channel channel_tx_message_max ranch_connection_max
			cluster_queue_limit cluster_exchange_limit vhost_max heartbeat handshake_timeout max_message_size proxy_protocol password_hashing_module
			session_max_per_connection link_max_per_session max_incoming_window max_link_credit
			ssl_cert_login_from ssl_cert_login_san_type ssl_cert_login_san_index prevent_startup_if_node_was_reset`,
		rules: map[string]rule{
			"tcp_listeners":        {"listeners.tcp", orNone(numberedList(convertListener))},
			"ssl_listeners":        {"listeners.ssl", orNone(numberedList(convertListener))},
			"ssl_options":          {"ssl_options", tlsOptions(nil)},
			"auth_mechanisms":      {"auth_mechanisms", numberedList(scalar)},
			"auth_backends":        {"auth_backends", numberedList(convertBackend)},
			"loopback_users":       {"loopback_users", convertLoopbackUsers},
			"tcp_listen_options":   {"tcp_listen_options", convertSocketOptions},
			"credential_validator": {"credential_validator", optionList(nil)},
			"default_user_tags":    {"default_user_tags", nameSet(Entry{"default_user_tags.administrator", "false"})},
			"default_permissions":  {"default_permissions", convertPermissions},
			"default_users":        {"default_users", namedValues(optionList(converterMap{"tags": joinedList(",")}))},
			"default_limits":       {"default_limits", optionList(converterMap{"vhosts": namedValues(optionList(nil))})},
			"default_policies":     {"default_policies", optionList(converterMap{"operator": namedValues(optionList(nil))})},
			"load_definitions":     {"load_definitions", optionalScalar},
			"definitions": {"definitions", optionList(converterMap{
				"local_path": withKeyName("local.path", scalar), "url": withKeyName("https.url", scalar),
				"hashing_algorithm ssl_options": markUnused,
			})},
			"total_memory_available_override_value": {"total_memory_available_override_value", optionalScalar},
			"consumer_timeout":                      {"consumer_timeout", scalarOrUnlimited("0")},
			"vm_memory_high_watermark":              {"vm_memory_high_watermark", resourceLimit("relative")},
			"disk_free_limit":                       {"disk_free_limit", resourceLimit("absolute")},
			"cluster_nodes":                         {"cluster_formation.classic_config.nodes", convertClusterNodes},
			"cluster_formation": {"cluster_formation.peer_discovery_backend cluster_formation.dns", withKeyName("", knownOptions(converterMap{
				"peer_discovery_backend": scalar, "target_cluster_size_hint": scalar,
				"peer_discovery_dns": withKeyName("dns", knownOptions(converterMap{"hostname": scalar})),
			}))},
			"log":                           {"log.level", withKeyName("", logOutputs())},
			"product_name":                  {"product.name", scalar},
			"product_version":               {"product.version", scalar},
			"classic_queues_enabled":        {"queue_types.classic.enabled", scalar},
			"quorum_queues_enabled":         {"queue_types.quorum.enabled", scalar},
			"local_random_exchange_enabled": {"exchange_types.local_random.enabled", scalar},
		},
		ignored: `autocluster background_gc_* backing_queue_module channel_interceptor_priorities channel_operation_timeout channel_tick_interval
			classic_queue_* cluster_keepalive_interval cluster_partition_handling
			cluster_tags collect_statistics* config_entry_decoder consumer_disconnected_timeout credentials_obfuscation_* credit_flow_*
			data_dir dead_letter_* default_consumer_prefetch default_worker_pool_size delegate_count disk_monitor_* enabled_plugins_file
			feature_flags_file fhc_* forced_feature_flags_on_init halt_on_upgrade_failure hipe_* khepri_* lager_* lazy_queue_* license_line
			listeners_startup_delay log_levels max_queue_credit memory_monitor_interval
			message_interceptors incoming_message_interceptors mirroring_* mnesia_* motd_file msg_store_* node_tags num_ssl_acceptors num_tcp_acceptors
			num_conns_sups permit_deprecated_features plugins_dir plugins_expand_dir
			queue_explicit_gc_* queue_index_* queue_leader_locator queue_master_locator quorum_* reverse_dns_lookups runtime_parameters
			server_properties ssl_allow_poodle_attack ssl_apps ssl_handshake_timeout stream_* error_logger sasl_error_logger
			trace_vhosts track_auth_attempt_source tracking_execution_timeout vhost_process_*
			vhost_restart_strategy vm_memory_calculation_strategy vm_memory_high_watermark_paging_ratio writer_gc_threshold`,
	}
}

func managementApplication() application {
	return application{
		prefix: "management.",
		scalars: `path_prefix login_session_timeout disable_basic_auth require_auth_for_api_reference enable_uaa uaa_client_id uaa_client_secret uaa_location
			oauth_enabled oauth_disable_basic_auth oauth_provider_url oauth_client_id oauth_client_secret oauth_scopes
			oauth_response_type oauth_metadata_url oauth_initiated_logon_type`,
		rules: map[string]rule{
			"load_definitions":                    {"management.load_definitions", optionalScalar},
			"listener":                            {"management.listener", optionList(converterMap{"ip": convertIPAddress, "ssl_opts": tlsOptions(nil), "cowboy_opts": withKeyName("server", serverOptions())})},
			"tcp_config":                          {"management.tcp", httpListener()},
			"ssl_config":                          {"management.ssl", httpListener()},
			"restrictions":                        {"management.restrictions", namedValues(optionList(nil))},
			"headers":                             {"management.headers", optionList(nil)},
			"content_security_policy":             {"management.csp.policy", scalar},
			"strict_transport_security":           {"management.hsts.policy", scalar},
			"hide_http_allow_header":              {"management.http.hide_allow_header", scalar},
			"require_definition_json_extension":   {"management.definitions.require_json_extension", scalar},
			"max_http_body_size":                  {"management.http.max_body_size", scalar},
			"cors_allow_origins":                  {"management.cors.allow_origins", orNone(numberedList(scalar))},
			"cors_max_age":                        {"management.cors.max_age", optionalScalar},
			"oauth_authorization_endpoint_params": {"management.oauth_authorization_endpoint_params", escapedNamedValues(scalar)},
			"oauth_token_endpoint_params":         {"management.oauth_token_endpoint_params", escapedNamedValues(scalar)},
		},
		ignored: `http_log_dir management_db_cache_multiplier process_stats_gc_timeout stats_event_max_backlog delegate_count rates_mode
			sample_retention_policies disable_management_stats enable_queue_totals credential_encryption_secret oauth_resource_servers redirect_old_port`,
	}
}

func ldapApplication() application {
	return application{
		prefix: "auth_ldap.",
		scalars: `port timeout idle_timeout log use_ssl use_starttls user_dn_pattern user_bind_pattern
			dn_lookup_attribute dn_lookup_base group_lookup_base`,
		rules: map[string]rule{
			"servers":               {"auth_ldap.servers", orNone(numberedList(scalar))},
			"pool_size":             {"auth_ldap.connection_pool_size", scalar},
			"dn_lookup_bind":        {"auth_ldap.dn_lookup_bind", convertLDAPBind},
			"other_bind":            {"auth_ldap.other_bind", convertLDAPBind},
			"ssl_options":           {"auth_ldap.ssl_options", tlsOptions(nil)},
			"vhost_access_query":    {"auth_ldap.queries.vhost_access", verbatim},
			"resource_access_query": {"auth_ldap.queries.resource_access", verbatim},
			"topic_access_query":    {"auth_ldap.queries.topic_access", verbatim},
			"tag_queries":           {"auth_ldap.queries.tags", verbatim},
		},
		ignored: "ssl_hostname_verification anon_auth", // anon_auth can only widen access, so ignoring it is safe
	}
}

func oauthApplication() application {
	const prefix = "auth_oauth2."
	// These options are the same at the top level, and for each resource server or provider.
	sharedOptions := converterMap{
		"extra_scopes_source":       withKeyName("additional_scopes_key", joinedList(" ")),
		"scope_aliases":             indexedValues("alias", convertAliasScopes),
		"preferred_username_claims": numberedList(scalar),
		"algorithms":                numberedList(scalar),
		"signing_keys":              escapedNamedValues(convertSigningKey),
		"discovery_endpoint_params": escapedNamedValues(scalar),
		"https":                     optionList(nil),
	}
	keyConfigOptions := converterMap{"signing_keys": sharedOptions["signing_keys"], "algorithms": sharedOptions["algorithms"]}
	for name := range strings.FieldsSeq("peer_verification verify cacertfile depth hostname_verification crl_check fail_if_no_peer_cert") {
		keyConfigOptions[name] = withKeyName("https."+name, scalar)
	}
	return application{
		prefix: prefix,
		scalars: `resource_server_id resource_server_type scope_prefix scope_pattern_syntax verify_aud require_exp issuer jwks_uri token_endpoint authorization_endpoint
			end_session_endpoint discovery_endpoint_path default_oauth_provider`,
		rules: map[string]rule{
			"key_config": {
				"auth_oauth2.default_key auth_oauth2.signing_keys auth_oauth2.jwks_url auth_oauth2.https auth_oauth2.algorithms",
				withKeyName("", optionList(keyConfigOptions)),
			},
			"algorithms":                {prefix + "algorithms", numberedList(scalar)},
			"extra_scopes_source":       {prefix + "additional_scopes_key", joinedList(" ")},
			"scope_aliases":             {prefix + "scope_aliases", sharedOptions["scope_aliases"]},
			"preferred_username_claims": {prefix + "preferred_username_claims", numberedList(scalar)},
			"discovery_endpoint_params": {prefix + "discovery_endpoint_params", escapedNamedValues(scalar)},
			"resource_servers":          {prefix + "resource_servers", indexedValues("id", optionList(sharedOptions))},
			"oauth_providers":           {prefix + "oauth_providers", namedValues(optionList(sharedOptions))},
		},
	}
}

// linkClient returns the application of a client that links use. Only its TLS options matter.
func linkClient(prefix string) application {
	return application{
		prefix: prefix, optional: true, ignored: "*",
		rules: map[string]rule{"ssl_options": {prefix + "ssl_options", tlsOptions(converterMap{"customize_hostname_check dh": markUnused})}},
	}
}
