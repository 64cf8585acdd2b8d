# Tests of the alerting rules for timings that the incidents in test/install/alerts cannot arrange.
# `make test NAME=alerts` runs both.
rule_files: [warren.rules.yml]
evaluation_interval: 1m
tests:
  - name: only queues with consumers raise the alerts about age and growth
    interval: 1m
    input_series:
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="a",vhost="/",queue="slow"}', values: "0+40x20 stale"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="b",vhost="/",queue="slow"}', values: "_x22 880+40x20"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="a",vhost="/",queue="slow"}', values: "4x20 stale"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="b",vhost="/",queue="slow"}', values: "_x22 4x20"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="a",vhost="/",queue="slow"}', values: "1x20 stale"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="b",vhost="/",queue="slow"}', values: "_x22 1x20"}
      - {series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues",instance="a",vhost="/",queue="slow"}', values: "500x20 stale"}
      - {series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues",instance="b",vhost="/",queue="slow"}', values: "_x22 500x20"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="a",vhost="/",queue="batch"}', values: "90x40"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="a",vhost="/",queue="batch"}', values: "2x40"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="a",vhost="/",queue="batch"}', values: "1x40"}
      - {series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues",instance="a",vhost="/",queue="batch"}', values: "0x40"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="a",vhost="/",queue="dead"}', values: "0+60x40"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="a",vhost="/",queue="dead"}', values: "1x40"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="a",vhost="/",queue="dead"}', values: "0x40"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",instance="a",vhost="/",queue="draining"}', values: "600-10x40"}
      - {series: 'warren_detailed_queue_backlog_growth_per_second{job="warren-queues",instance="a",vhost="/",queue="draining"}', values: "-2x40"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",instance="a",vhost="/",queue="draining"}', values: "1x40"}
      - {series: 'up{job="warren"}', values: "1x40"}
    promql_expr_test:
      # The leader of "slow" changes after 20 minutes, and one scrape misses the queue. That does not restart the alerts.
      - expr: 'count by (alertname, queue) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="WarrenOldMessages",queue="slow"}', value: 1}
          - {labels: '{alertname="WarrenConsumersFallBehind",queue="slow"}', value: 1}

  - name: unroutable messages raise their alert if they are an incident
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{job="warren",instance="events",protocol="amqp091"}', values: "0+60x30"}
      - {series: 'rabbitmq_global_messages_unroutable_returned_total{job="warren",instance="events",protocol="amqp091"}', values: "0x30"}
      - {series: 'warren_messages_misrouted_total{job="warren",instance="events"}', values: "0x30"}
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{job="warren",instance="lost",protocol="amqp091"}', values: "0+60x30"}
      - {series: 'rabbitmq_global_messages_unroutable_returned_total{job="warren",instance="lost",protocol="amqp091"}', values: "0x30"}
      - {series: 'warren_messages_misrouted_total{job="warren",instance="lost"}', values: "0+60x30"}
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="WarrenMessagesReachNoQueue",alertstate="firing"})'
        eval_time: 25m
        exp_samples: [{labels: '{instance="lost"}', value: 1}]

  - name: three nodes that work raise nothing
    interval: 1m
    input_series:
      - {series: 'up{job="warren",instance="a"}', values: "1x90"}
      - {series: 'up{job="warren",instance="b"}', values: "1x90"}
      - {series: 'up{job="warren",instance="c"}', values: "1x90"}
      - {series: 'warren_raft_leader_reachable{job="warren",instance="a",group="1"}', values: "1x90"}
      - {series: 'warren_raft_leader_reachable{job="warren",instance="b",group="1"}', values: "1x90"}
      - {series: 'rabbitmq_raft_commit_index{job="warren",instance="a",group="1"}', values: "0+50000x90"}
      - {series: 'rabbitmq_raft_last_applied{job="warren",instance="a",group="1"}', values: "0+50000x90"}
      - {series: 'rabbitmq_raft_last_applied{job="warren",instance="b",group="1"}', values: "0+50000x90"}
      - {series: 'warren_log_write_seconds_total{job="warren",instance="a"}', values: "0+6x90"}
      - {series: 'warren_log_writes_total{job="warren",instance="a"}', values: "0+6000x90"}
      - {series: 'rabbitmq_queue_messages_ready{job="warren",instance="a"}', values: "50000x90"}
      - {series: 'rabbitmq_consumers{job="warren",instance="a"}', values: "3x90"}
      - {series: 'rabbitmq_disk_space_available_bytes{job="warren",instance="a"}', values: "9000000000x90"}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{job="warren",instance="a"}', values: "2000000000x90"}
      - {series: 'warren_kept_bytes{job="warren",instance="a"}', values: "0x90"}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 80m, exp_samples: [{labels: "{}", value: 0}]}

  - name: a queue without workers is reported for more than a day, and an offline MQTT session never
    interval: 1m
    input_series:
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",queue="invoices"}', values: "1 0x1500"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",queue="invoices"}', values: "0+60x1500"}
      - {series: 'rabbitmq_detailed_queue_consumers{job="warren-queues",queue="mqtt-subscription-aqos1"}', values: "1 0x1500"}
      - {series: 'warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",queue="mqtt-subscription-aqos1"}', values: "0+60x1500"}
    promql_expr_test:
      - expr: 'count by (queue) (ALERTS{alertname="WarrenNobodyConsumes",alertstate="firing"})'
        eval_time: 25h
        exp_samples: [{labels: '{queue="invoices"}', value: 1}]

  - name: a healthy cluster does not hide another
    interval: 1m
    input_series:
      - {series: 'warren_raft_leader_reachable{job="warren",cluster="a",group="1"}', values: "1x5"}
      - {series: 'warren_raft_leader_reachable{job="warren",cluster="b",group="1"}', values: "0x5"}
    promql_expr_test:
      - expr: 'count by (cluster) (ALERTS{alertname="WarrenGroupWithoutLeader",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{labels: '{cluster="b"}', value: 1}]

  - name: a busy replica that is scraped 15 seconds before its leader is not behind
    interval: 1m
    input_series:
      - {series: 'rabbitmq_raft_commit_index{job="warren",instance="a",group="1"}', values: "30000+120000x10"}
      - {series: 'rabbitmq_raft_last_applied{job="warren",instance="b",group="1"}', values: "0+120000x10"}
    alert_rule_test:
      - {alertname: WarrenReplicaBehind, eval_time: 10m, exp_alerts: []}

  - name: a link that is connected but blocked is stuck
    interval: 1m
    input_series:
      - {series: 'warren_link_up{job="warren",link="healthy"}', values: "1x10"}
      - {series: 'warren_link_up{job="warren",link="blocked"}', values: "1x10"}
      - {series: 'warren_link_oldest_pending_age_seconds{job="warren",link="blocked"}', values: "0+60x10"}
    promql_expr_test:
      - expr: 'count by (link) (ALERTS{alertname="WarrenLinkStuck",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{link="blocked"}', value: 1}]

  - name: the newest backup counts although its node is down, and a cluster without backups is not reported
    interval: 5m
    input_series:
      - {series: 'warren_backup_last_success_timestamp_seconds{job="warren",cluster="a",instance="1"}', values: "1x330"}
      - {series: 'warren_backup_last_success_timestamp_seconds{job="warren",cluster="a",instance="2"}', values: "0x288 86400"}
      - {series: 'warren_backup_last_success_timestamp_seconds{job="warren",cluster="b"}', values: "1x330"}
      - {series: 'warren_backup_last_success_timestamp_seconds{job="warren",cluster="c"}', values: "0x330"}
    promql_expr_test:
      - expr: 'count by (cluster) (ALERTS{alertname="WarrenBackupTooOld",alertstate="firing"})'
        eval_time: 27h
        exp_samples: [{labels: '{cluster="b"}', value: 1}]

  - name: a clock is wrong only if it has been outvoted for some minutes
    interval: 1m
    input_series:
      - {series: 'warren_clock_offset_seconds{job="warren",instance="behind"}', values: "-30x10"}
      - {series: 'warren_clock_spread_seconds{job="warren",instance="behind"}', values: "0x10"}
      - {series: 'warren_clock_offset_seconds{job="warren",instance="stepped"}', values: "0x8 30 30"}
      - {series: 'warren_clock_spread_seconds{job="warren",instance="stepped"}', values: "0x10"}
      - {series: 'warren_clock_offset_seconds{job="warren",instance="in doubt"}', values: "30x10"}
      - {series: 'warren_clock_spread_seconds{job="warren",instance="in doubt"}', values: "30x10"}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertname=~"WarrenClock.*",alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="WarrenClockWrong",instance="behind"}', value: 1}
          - {labels: '{alertname="WarrenClocksDisagree",instance="in doubt"}', value: 1}
