# Alerting rules for Warren. They expect the nodes to be scraped by jobs named "warren" and "warren-queues".
# docs/operate/monitoring.md explains how to use this file.
#
# Aggregations keep the labels cluster, namespace and service, any of which tells clusters in one Prometheus apart.
# Every selector names its job, which is where the Helm chart adds the labels of its release.
# A time in seconds is written as N * 60 or N * 3600, so that test/install/alerts can shorten it.
groups:
  - name: warren
    rules:
      - alert: WarrenNodeDown
        expr: up{job="warren"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrennodedown
          summary: "{{ $labels.instance }} is down"
          description: >-
            Prometheus cannot scrape the node. Check whether the process is running (systemctl status warren) and why
            it exited (journalctl -u warren). After a restart, the node catches up automatically.

      # A pod that is deleted or cannot be scheduled is no target, and a node that is cut off can still be scraped.
      - alert: WarrenMembersMissing
        expr: min by (cluster, namespace, service) (rabbitmq_unreachable_cluster_peers_count{job="warren"} > 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenmembersmissing
          summary: "The cluster cannot reach {{ $value }} of its members"
          description: >-
            `warren ctl status` names them. Start them, repair the network, or remove them from the cluster.

      - alert: WarrenNoNodeToSpare
        expr: >-
          max by (cluster, namespace, service, group) (warren_raft_voters_reachable{job="warren"})
          < max by (cluster, namespace, service, group) (warren_raft_voters{job="warren"})
          and max by (cluster, namespace, service, group) (warren_raft_voters_reachable{job="warren"})
          <= max by (cluster, namespace, service, group) (floor(warren_raft_voters{job="warren"} / 2) + 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrennonodetospare
          summary: "Raft group {{ $labels.group }} is down to {{ $value }} of its replicas, and cannot lose another"
          description: >-
            Without a majority of its replicas, the group's queues are unavailable. Bring a node back before you
            restart or upgrade another.

      - alert: WarrenGroupWithoutLeader
        expr: >-
          max by (cluster, namespace, service, group)
          (warren_raft_leader_reachable{job="warren"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrengroupwithoutleader
          summary: "Raft group {{ $labels.group }} has no leader"
          description: >-
            The group's queues cannot accept or deliver messages. Group 0 holds the cluster's metadata. A leader needs
            a majority of the group's replicas: start the nodes that are down, and check the network between the
            others. `warren ctl status` lists the replicas.

      - alert: WarrenElectionsGoOn
        expr: max by (cluster, namespace, service, group) (changes(rabbitmq_raft_term{job="warren"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenelectionsgoon
          summary: "Raft group {{ $labels.group }} had {{ $value }} leader elections in 15 minutes"
          description: >-
            Each election pauses the group's clients. Check for restarting nodes, broken network links
            (warren_peer_connections_detoured), and overloaded CPUs or disks.

      # The nodes are not scraped at the same moment. Without the offset, every busy group would seem to lag.
      - alert: WarrenReplicaBehind
        expr: >-
          max by (cluster, namespace, service, group) (rabbitmq_raft_commit_index{job="warren"} offset 1m)
          - on (cluster, namespace, service, group) group_right () rabbitmq_raft_last_applied{job="warren"} > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenreplicabehind
          summary: "{{ $labels.instance }} is {{ $value }} entries behind in Raft group {{ $labels.group }}"
          description: >-
            The replica cannot take over from another node until it has caught up. If the lag is not shrinking,
            compare the node's disk and CPU load with those of the other nodes.

      - alert: WarrenReplicaDamaged
        expr: warren_raft_damaged{job="warren"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenreplicadamaged
          summary: "The replica of Raft group {{ $labels.group }} on {{ $labels.instance }} is damaged"
          description: >-
            The replica is rebuilt automatically if a majority of the group is running (warren_raft_rebuilding). Do
            not stop other nodes until the rebuild is complete. Check this node's disk; the log names the damaged
            file.

      - alert: WarrenReplicasDiffer
        expr: increase(warren_state_hash_mismatches_total{job="warren"}[1h]) > 0
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenreplicasdiffer
          summary: "A replica on {{ $labels.instance }} differs from a replica on another node"
          description: >-
            Replicas must be identical, so this indicates a bug or data corruption. Queues remain available. Save the
            logs of all nodes and search them for "diverged".

      - alert: WarrenMemoryAlarm
        expr: rabbitmq_alarms_memory_used_watermark{job="warren"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenmemoryalarm
          summary: "Memory alarm on {{ $labels.instance }}: publishers are blocked"
          description: >-
            Close unused connections or give the node more memory. If the machine has memory to spare, raise
            vm_memory_high_watermark and reload the configuration.

      - alert: WarrenDiskAlarm
        expr: rabbitmq_alarms_free_disk_space_watermark{job="warren"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrendiskalarm
          summary: "Disk alarm on {{ $labels.instance }}: publishers are blocked"
          description: >-
            The disk is nearly full. Consumers keep working. Consume or purge the largest queues, which
            "warren ctl doctor" names, or enlarge the disk.

      - alert: WarrenDiskFillsUp
        # Kept messages give way, so their space counts as free.
        expr: >-
          (predict_linear(rabbitmq_disk_space_available_bytes{job="warren"}[1h], 6 * 3600)
            + predict_linear(warren_kept_bytes{job="warren"}[1h], 6 * 3600))
          < rabbitmq_disk_space_available_limit_bytes{job="warren"}
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrendiskfillsup
          summary: "{{ $labels.instance }} is predicted to raise a disk alarm within six hours"
          description: >-
            The disk is filling up, and the alarm will block publishers. Find the growing queues and check their
            consumers, or enlarge the disk.

      - alert: WarrenDiskNearlyFull
        # Blocking begins below 15 % of the space for messages. There is no "for", because a runaway can be quick.
        expr: >-
          0 < warren_disk_headroom_bytes{job="warren"} < 20 * 1024 ^ 3
          and 3 * warren_disk_headroom_bytes{job="warren"} < warren_stored_bytes{job="warren"}
          unless warren_disk_headroom_bytes{job="warren"} + warren_kept_bytes{job="warren"}
            >= clamp_max(warren_stored_bytes{job="warren"} / 3, 20 * 1024 ^ 3)
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrendisknearlyfull
          summary: "{{ $labels.instance }} has only {{ $value | humanize1024 }}B of disk space left for messages"
          description: >-
            Publishes to the largest queues will soon wait. "warren ctl doctor" names these queues, and shows how long
            the space lasts. Consume or purge them, or enlarge the disk.

      - alert: WarrenQueuesBlocked
        expr: max by (cluster, namespace, service) (warren_blocked_queues{job="warren"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenqueuesblocked
          summary: "Publishes to {{ $value }} of the largest queues wait for disk space"
          description: >-
            The other queues still work. "warren ctl doctor" names the blocked ones. Consume or purge them, or enlarge
            the disk.

      - alert: WarrenQuotaNearlyReached
        expr: >-
          max by (cluster, namespace, service, vhost)
          (warren_vhost_quota_used_bytes{job="warren"} / (warren_vhost_quota_bytes{job="warren"} > 0)) >= 0.8
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenquotanearlyreached
          summary: "Vhost {{ $labels.vhost }} holds {{ $value | humanizePercentage }} of its quota"
          description: >-
            At the quota, its publishers wait. "warren ctl doctor" names its largest queues. Consume or purge them, or
            raise the limit max-bytes.

      - alert: WarrenQuotaReached
        expr: max by (cluster, namespace, service, vhost) (warren_vhost_quota_reached{job="warren"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenquotareached
          summary: "Vhost {{ $labels.vhost }} has reached its quota: its publishers wait"
          description: >-
            Other vhosts still work. "warren ctl doctor" names its largest queues. Consume or purge them, or raise the
            limit max-bytes.

      - alert: WarrenSlowDisk
        expr: >-
          rate(warren_log_write_seconds_total{job="warren"}[5m])
          / rate(warren_log_writes_total{job="warren"}[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenslowdisk
          summary: "Disk writes on {{ $labels.instance }} take {{ $value | humanizeDuration }} on average"
          description: >-
            Every publisher confirm waits for a disk write. Check for other workloads on this disk, and check its IOPS
            limit. A busy node needs a disk that completes a write and fsync in a few milliseconds.

      - alert: WarrenNodeUnfit
        expr: warren_node_unfit{job="warren"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrennodeunfit
          summary: "{{ $labels.instance }} is unfit to lead queues: {{ $labels.reason }}"
          description: >-
            Fitter nodes take over its queues, but its own clients are still affected. Run `warren ctl doctor`, and
            check the node's disk, its CPU quota and the other workloads on its host.

      # While no majority agrees, the offset does not say which clock is wrong.
      - alert: WarrenClockWrong
        expr: warren_clock_offset_seconds{job="warren"} != 0 unless warren_clock_spread_seconds{job="warren"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenclockwrong
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: >-
            The node uses the cluster's time meanwhile, but further wrong clocks could outvote the right ones.
            Synchronize the clock of its machine. The node needs no restart.

      - alert: WarrenClocksDisagree
        expr: warren_clock_spread_seconds{job="warren"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenclocksdisagree
          summary: "The clocks that {{ $labels.instance }} compares differ by {{ $value | humanizeDuration }}"
          description: >-
            No majority agrees on the time, so TTLs, delays and retention end up to that much late. Synchronize the
            clocks of all machines, and start any node that is down.

      # A node reserves up to a quarter of its descriptors, and refuses clients when only those are free.
      - alert: WarrenFilesRunOut
        expr: rabbitmq_process_open_fds{job="warren"} / rabbitmq_process_max_fds{job="warren"} > 0.7
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenfilesrunout
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptors"
          description: >-
            Near the limit, the node refuses new connections. Raise LimitNOFILE in the systemd unit, or find the client
            that leaks connections (warren ctl list_connections name user).

      - alert: WarrenNodeRestartsAgainAndAgain
        expr: changes(rabbitmq_process_start_time_seconds{job="warren"}[30m]) > 2
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrennoderestartsagainandagain
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 30 minutes"
          description: >-
            Read the last log lines before each restart. Common causes are a failing disk, running out of memory, and
            an invalid configuration.

      # Events without subscribers and late replies do not count.
      - alert: WarrenMessagesReachNoQueue
        expr: >-
          sum without (protocol) (rate(rabbitmq_global_messages_unroutable_dropped_total{job="warren"}[10m])
          + rate(rabbitmq_global_messages_unroutable_returned_total{job="warren"}[10m])) > 0
          unless rate(warren_messages_misrouted_total{job="warren"}[10m]) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenmessagesreachnoqueue
          summary: "{{ $labels.instance }} receives {{ $value | humanize }} unroutable messages per second"
          description: >-
            A binding is missing, or a publisher uses the wrong routing key. `warren ctl trace_route EXCHANGE KEY`
            shows how a message would be routed.

      - alert: WarrenDeadLettersAreLost
        expr: increase(warren_dead_letters_dropped_total{job="warren"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrendeadlettersarelost
          summary: "{{ $labels.instance }} dropped {{ $value | humanize }} unroutable dead letters"
          description: >-
            Messages were dead-lettered, but no binding of the dead-letter exchange matched them. Bind a queue to that
            exchange. If dropping them is intended, silence this alert.

      # Only its leader reports a queue, so a scrape can miss it when the leader changes. In the alerts about queues,
      # the range of three minutes covers that gap.
      - alert: WarrenBacklogGrows
        expr: >-
          max by (cluster, namespace, service, vhost, queue)
          (max_over_time(rabbitmq_detailed_queue_messages_ready{job="warren-queues"}[3m]) > 10000
          unless on (cluster, namespace, service, instance) warren_standby_passive{job="warren"} == 1)
          > max by (cluster, namespace, service, vhost, queue)
          (max_over_time(rabbitmq_detailed_queue_messages_ready{job="warren-queues"}[3m] offset 10m))
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenbackloggrows
          summary: "{{ $labels.queue }} (vhost {{ $labels.vhost }}) has {{ $value | humanize }} ready messages, and is growing"
          description: >-
            Start or add consumers. If nobody needs the queue, delete it before it fills the disk.

      # Queues without consumers are left out: dead-letter and delay queues hold old messages by design.
      - alert: WarrenOldMessages
        expr: >-
          max by (cluster, namespace, service, vhost, queue)
          (max_over_time(warren_detailed_queue_oldest_message_age_seconds{job="warren-queues"}[3m])) > 15 * 60
          and max by (cluster, namespace, service, vhost, queue)
          (max_over_time(rabbitmq_detailed_queue_consumers{job="warren-queues"}[3m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenoldmessages
          summary: "A message has been in {{ $labels.queue }} (vhost {{ $labels.vhost }}) for {{ $value | humanizeDuration }}"
          description: >-
            The queue is paused, its consumers are too slow, or one of them holds a message without acknowledging it.
            Run `warren ctl doctor`.

      # A consumer that collects a batch leaves no message ready.
      - alert: WarrenConsumersFallBehind
        expr: >-
          max by (cluster, namespace, service, vhost, queue)
          (avg_over_time(warren_detailed_queue_backlog_growth_per_second{job="warren-queues"}[10m])) > 0
          and max by (cluster, namespace, service, vhost, queue)
          (max_over_time(warren_detailed_queue_oldest_message_age_seconds{job="warren-queues"}[3m])) > 1 * 60
          and max by (cluster, namespace, service, vhost, queue)
          (max_over_time(rabbitmq_detailed_queue_consumers{job="warren-queues"}[3m])) > 0
          and max by (cluster, namespace, service, vhost, queue)
          (max_over_time(rabbitmq_detailed_queue_messages_ready{job="warren-queues"}[3m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenconsumersfallbehind
          summary: "{{ $labels.queue }} (vhost {{ $labels.vhost }}) grows by {{ $value | humanize }} messages per second"
          description: >-
            Messages arrive faster than the consumers acknowledge them. Unless the queue is paused or has a rate limit,
            add consumers, or raise their prefetch count.

      # Dead-letter queues, delay queues and the queues of offline MQTT sessions have no consumers by design. A queue
      # therefore counts only if it had one in the last day. The term with ALERTS keeps the alert firing after that
      # day. An empty queue has no age.
      - alert: WarrenNobodyConsumes
        expr: >-
          max by (cluster, namespace, service, job, vhost, queue)
          (max_over_time(warren_detailed_queue_oldest_message_age_seconds{job="warren-queues",queue!~"mqtt-subscription-.*"}[3m])
          unless on (cluster, namespace, service, instance) warren_standby_passive{job="warren"} == 1)
          and max by (cluster, namespace, service, job, vhost, queue)
          (max_over_time(rabbitmq_detailed_queue_consumers{job="warren-queues"}[3m])) == 0
          and (
          max by (cluster, namespace, service, job, vhost, queue)
          (max_over_time(rabbitmq_detailed_queue_consumers{job="warren-queues"}[24h])) > 0
          or max by (cluster, namespace, service, job, vhost, queue)
          (ALERTS{job="warren-queues",alertname="WarrenNobodyConsumes"})
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrennobodyconsumes
          summary: "{{ $labels.queue }} (vhost {{ $labels.vhost }}) has messages, and has lost all its consumers"
          description: >-
            Start the consuming applications, or check their logs for connection errors.

      # This covers consumers that have never started, of which WarrenNobodyConsumes knows nothing.
      - alert: WarrenClusterWithoutConsumers
        expr: >-
          sum by (cluster, namespace, service) (rabbitmq_queue_messages_ready{job="warren"}
          unless on (cluster, namespace, service, instance) warren_standby_passive{job="warren"} == 1) > 0
          and sum by (cluster, namespace, service) (rabbitmq_consumers{job="warren"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenclusterwithoutconsumers
          summary: "{{ $value | humanize }} messages are ready, but the cluster has no consumers"
          description: >-
            Check the address and the credentials of the consuming applications. `warren ctl why` lists refused logins.

      # A link that reconnects in a loop is never up for long, and one that waits for its destination has an old message.
      - alert: WarrenLinkStuck
        expr: >-
          max by (cluster, namespace, service, kind, vhost, link, upstream)
          (avg_over_time(warren_link_up{job="warren"}[5m])) < 0.5
          or max by (cluster, namespace, service, kind, vhost, link, upstream)
          (warren_link_oldest_pending_age_seconds{job="warren"}) > 1 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenlinkstuck
          summary: "The {{ $labels.kind }} link {{ $labels.link }} (vhost {{ $labels.vhost }}) forwards no messages"
          description: >-
            Its peer is unreachable, or its destination refuses messages. `warren ctl shovel_status` and
            `warren ctl federation_status` show the last error.

      # A node that is cut off from its own cluster reports too high a lag, so the lowest one counts.
      - alert: WarrenStandbyBehind
        expr: min by (cluster, namespace, service) (warren_standby_lag_seconds{job="warren"}) > 1 * 60
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenstandbybehind
          summary: "The standby is {{ $value | humanizeDuration }} behind its primary"
          description: >-
            A promotion would lose the changes of that time. `warren ctl standby status` on the standby shows the
            last error.

      - alert: WarrenStandbyStalled
        expr: min by (cluster, namespace, service, standby) (warren_standby_reported_lag_seconds{job="warren"}) > 1 * 60
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenstandbystalled
          summary: "The standby {{ $labels.standby }} is {{ $value | humanizeDuration }} behind this primary"
          description: >-
            It is slow, has stopped copying, or is down. `warren ctl standby status` on the primary shows its last
            report.

      - alert: WarrenTwoPrimaries
        expr: max by (cluster, namespace, service) (warren_standby_other_primaries{job="warren"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrentwoprimaries
          summary: "Both clusters of a pair serve clients"
          description: >-
            Each accepts messages that the other lacks. `warren ctl standby status` names the other cluster.

      - alert: WarrenNeitherPrimaryNorStandby
        expr: max by (cluster, namespace, service, role) (warren_standby_role{job="warren",role!="standby"}) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenneitherprimarynorstandby
          summary: "The cluster is {{ $labels.role }}: it serves no clients, and copies no primary"
          description: >-
            Its standby was promoted, or a promotion or a handover is stuck. Run `warren ctl standby status` on both
            clusters.

      - alert: WarrenCertificateEnds
        expr: warren_certificate_ends_timestamp_seconds{job="warren"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrencertificateends
          summary: "A TLS certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: >-
            Replace {{ $labels.file }} (port {{ $labels.port }}), then run `warren ctl reload_tls` on the node.

      # Only one node learns of each backup, and it may be down. The Helm chart replaces the 26 hours to fit its schedule.
      - alert: WarrenBackupTooOld
        expr: >-
          time() - max by (cluster, namespace, service)
          (max_over_time(warren_backup_last_success_timestamp_seconds{job="warren"}[26h]) > 0) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenbackuptooold
          summary: "The last good backup is {{ $value | humanizeDuration }} old"
          description: >-
            The scheduled backups fail, do not run, or are partial or outdated. Read the output of the latest one.

      - alert: WarrenNodesNotScraped
        expr: absent(up{job="warren"})
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operate/alerts.md#warrennodesnotscraped
          summary: "Prometheus knows no node of the cluster"
          description: >-
            No other alert about the nodes can fire. Either all pods are gone, or no scrape job is named "warren".

      - alert: WarrenQueuesNotScraped
        expr: >-
          rabbitmq_queues{job="warren"} > 0
          unless on (cluster, namespace, service, instance) up{job="warren-queues"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operate/alerts.md#warrenqueuesnotscraped
          summary: "Prometheus does not scrape the queues of {{ $labels.instance }}"
          description: >-
            No alert about these queues can fire. Add the scrape job "warren-queues", or find out why it fails.
