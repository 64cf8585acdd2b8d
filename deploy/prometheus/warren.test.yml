# Unit tests of the alerting rules. `make alerts` runs them with promtool.
rule_files: [warren.rules.yml]
evaluation_interval: 1m
tests:
  - name: only queues with consumers raise the alerts about age and growth
    interval: 1m
    input_series:
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="a",vhost="/",queue="slow"}', values: "0+40x20 stale"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="b",vhost="/",queue="slow"}', values: "_x21 840+40x20"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="a",vhost="/",queue="slow"}', values: "4x20 stale"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="b",vhost="/",queue="slow"}', values: "_x22 4x20"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="a",vhost="/",queue="slow"}', values: "1x20 stale"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="b",vhost="/",queue="slow"}', values: "_x21 1x20"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="a",vhost="/",queue="dead"}', values: "0+60x40"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="a",vhost="/",queue="dead"}', values: "1x40"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="a",vhost="/",queue="dead"}', values: "0x40"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="a",vhost="/",queue="draining"}', values: "600-10x40"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="a",vhost="/",queue="draining"}', values: "-2x40"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="a",vhost="/",queue="draining"}', values: "1x40"}
    promql_expr_test:
      # The leader of "slow" changes after 20 minutes, which does not restart the alerts.
      - expr: 'count by (alertname, queue) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="WarrenOldMessages",queue="slow"}', value: 1}
          - {labels: '{alertname="WarrenConsumersFallBehind",queue="slow"}', value: 1}

  - name: three nodes that work raise nothing
    interval: 1m
    input_series:
      - {series: 'up{job="warren",instance="a"}', values: "1x90"}
      - {series: 'up{job="warren",instance="b"}', values: "1x90"}
      - {series: 'up{job="warren",instance="c"}', values: "1x90"}
      - {series: 'warren_raft_leader{job="warren",instance="a",group="1"}', values: "1x90"}
      - {series: 'warren_raft_leader{job="warren",instance="b",group="1"}', values: "0x90"}
      - {series: 'rabbitmq_raft_commit_index{job="warren",instance="a",group="1"}', values: "0+50000x90"}
      - {series: 'rabbitmq_raft_last_applied{job="warren",instance="a",group="1"}', values: "0+50000x90"}
      - {series: 'rabbitmq_raft_last_applied{job="warren",instance="b",group="1"}', values: "0+50000x90"}
      - {series: 'warren_log_write_seconds_total{job="warren",instance="a"}', values: "0+6x90"}
      - {series: 'warren_log_writes_total{job="warren",instance="a"}', values: "0+6000x90"}
      - {series: 'rabbitmq_queue_messages_ready{job="warren",instance="a"}', values: "50000x90"}
      - {series: 'rabbitmq_consumers{job="warren",instance="a"}', values: "3x90"}
      - {series: 'rabbitmq_disk_space_available_bytes{job="warren",instance="a"}', values: "9000000000x90"}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{job="warren",instance="a"}', values: "2000000000x90"}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 80m, exp_samples: [{labels: "{}", value: 0}]}

  - name: trouble of each kind raises its alert
    interval: 1m
    input_series:
      - {series: 'up{job="warren",instance="a"}', values: "1x90"}
      - {series: 'up{job="warren",instance="b"}', values: "1x90"}
      - {series: 'up{job="warren",instance="c"}', values: "0x90"}
      - {series: 'warren_raft_leader{job="warren",instance="a",group="1"}', values: "0x90"}
      - {series: 'warren_raft_leader{job="warren",instance="b",group="1"}', values: "0x90"}
      - {series: 'rabbitmq_raft_term{job="warren",instance="a",group="1"}', values: "0+1x90"}
      - {series: 'rabbitmq_raft_commit_index{job="warren",instance="a",group="1"}', values: "0+50000x90"}
      - {series: 'rabbitmq_raft_last_applied{job="warren",instance="b",group="1"}', values: "0x90"}
      - {series: 'warren_raft_damaged{job="warren",instance="b",group="1"}', values: "1x90"}
      - {series: 'warren_state_hash_mismatches_total{job="warren",instance="a"}', values: "0x70 1x20"}
      - {series: 'rabbitmq_alarms_memory_used_watermark{job="warren",instance="a"}', values: "1x90"}
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{job="warren",instance="a"}', values: "1x90"}
      - {series: 'rabbitmq_disk_space_available_bytes{job="warren",instance="a"}', values: "9000000000-50000000x90"}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{job="warren",instance="a"}', values: "2000000000x90"}
      - {series: 'warren_log_write_seconds_total{job="warren",instance="a"}', values: "0+60x90"}
      - {series: 'warren_log_writes_total{job="warren",instance="a"}', values: "0+200x90"}
      - {series: 'warren_node_unfit{job="warren",instance="a",reason="stalls"}', values: "1x90"}
      - {series: 'warren_node_unfit{job="warren",instance="a",reason="slow_disk"}', values: "0x90"}
      - {series: 'rabbitmq_process_open_fds{job="warren",instance="a"}', values: "95x90"}
      - {series: 'rabbitmq_process_max_fds{job="warren",instance="a"}', values: "100x90"}
      - {series: 'rabbitmq_process_start_time_seconds{job="warren",instance="a"}', values: "0+60x90"}
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{job="warren",instance="a"}', values: "0+60x90"}
      - {series: 'rabbitmq_global_messages_unroutable_returned_total{job="warren",instance="a"}', values: "0x90"}
      - {series: 'warren_dead_letters_dropped_total{job="warren",instance="a"}', values: "0+60x90"}
      - {series: 'rabbitmq_queue_messages_ready{job="warren",instance="a"}', values: "0+5000x90"}
      - {series: 'rabbitmq_consumers{job="warren",instance="a"}', values: "0x90"}
      - {series: 'warren_link_up{job="warren",instance="a",link="down"}', values: "0x90"}
      - {series: 'warren_link_up{job="warren",instance="a",link="blocked"}', values: "1x90"}
      - {series: 'warren_link_up{job="warren",instance="a",link="healthy"}', values: "1x90"}
      - {series: 'warren_link_oldest_pending_age_seconds{job="warren",instance="a",link="blocked"}', values: "0+60x90"}
      - {series: 'warren_certificate_ends_timestamp_seconds{job="warren",instance="a",port="5671"}', values: "86400x90"}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="WarrenNodeDown"}', value: 1}
          - {labels: '{alertname="WarrenNoNodeToSpare"}', value: 1}
          - {labels: '{alertname="WarrenGroupWithoutLeader"}', value: 1}
          - {labels: '{alertname="WarrenElectionsGoOn"}', value: 1}
          - {labels: '{alertname="WarrenReplicaBehind"}', value: 1}
          - {labels: '{alertname="WarrenReplicaDamaged"}', value: 1}
          - {labels: '{alertname="WarrenReplicasDiffer"}', value: 1}
          - {labels: '{alertname="WarrenMemoryAlarm"}', value: 1}
          - {labels: '{alertname="WarrenDiskAlarm"}', value: 1}
          - {labels: '{alertname="WarrenDiskFillsUp"}', value: 1}
          - {labels: '{alertname="WarrenSlowDisk"}', value: 1}
          - {labels: '{alertname="WarrenNodeUnfit"}', value: 1}
          - {labels: '{alertname="WarrenFilesRunOut"}', value: 1}
          - {labels: '{alertname="WarrenNodeRestartsAgainAndAgain"}', value: 1}
          - {labels: '{alertname="WarrenMessagesReachNoQueue"}', value: 1}
          - {labels: '{alertname="WarrenDeadLettersAreLost"}', value: 1}
          - {labels: '{alertname="WarrenBacklogGrows"}', value: 1}
          - {labels: '{alertname="WarrenNobodyConsumes"}', value: 1}
          - {labels: '{alertname="WarrenLinkStuck"}', value: 2}
          - {labels: '{alertname="WarrenCertificateEnds"}', value: 1}
