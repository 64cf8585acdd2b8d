package api

import "strings"

// FeatureFlags returns the sorted names of RabbitMQ 4.3's feature flags. In RabbitMQ they signal that all
// nodes are upgraded; Warren uses the feature level for that (fsm/meta). All are reported as enabled, because
// tools check a flag before they use a feature, and enable flags before an upgrade.
func FeatureFlags() []string {
	return strings.Fields(`
		classic_mirrored_queue_version classic_queue_type_delivery_support detailed_queues_endpoint direct_exchange_routing_v2
		drop_unroutable_metric empty_basic_get_metric feature_flags_v2 implicit_default_bindings khepri_db listener_records_in_ets
		maintenance_mode_status message_containers message_containers_deaths_v2 quorum_queue quorum_queue_non_voters
		rabbit_exchange_type_local_random rabbitmq_4.0.0 rabbitmq_4.1.0 rabbitmq_4.2.0 rabbitmq_4.3.0 restart_streams stream_filtering
		stream_queue stream_sac_coordinator_unblock_group stream_single_active_consumer stream_update_config_command
		tie_binding_to_dest_with_keep_while_cond topic_binding_projection_v4 topic_binding_projection_v5 track_qq_members_uids
		tracking_records_in_ets user_limits virtual_host_metadata`)
}

// DeprecatedFeature is a feature that RabbitMQ is about to remove, or has removed, with its state in Warren.
type DeprecatedFeature struct{ Name, Phase, State string }

// DeprecatedFeatures returns the deprecated features, sorted by name.
func DeprecatedFeatures() []DeprecatedFeature {
	return []DeprecatedFeature{
		{"classic_queue_mirroring", "removed", "denied"},
		{"global_qos", "permitted_by_default", "permitted"},
		{"ram_node_type", "removed", "denied"},
		{"transient_nonexcl_queues", "permitted_by_default", "permitted"},
	}
}
