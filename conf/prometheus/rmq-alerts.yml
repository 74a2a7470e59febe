# Alerts for brokers with metricsExporterType=PROM. Each description says what to do.
# RmqBrokerDown assumes that the scrape job is named `rocketmq`, as in docs/operate/metrics.md,
# and RmqProxyDown that the job of proxies is named `rocketmq-proxy`.
groups:
  - name: rmq
    rules:
      - alert: RmqBrokerDown
        expr: up{job="rocketmq"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The broker is down or unreachable. Start it; crash recovery is automatic. Meanwhile, consumers use its slave and producers use the other masters."
      - alert: RmqBrokerRefusesMessages
        expr: rmq_ready == 0 unless on (job, instance) rmq_obstacle{cause=~"tooFewSlaves|accessLease|notInSync"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node_id }} rejects sends"
          description: "The disk is full or hangs, a write or flush failed, or another broker was promoted to master. See /readyz and the broker's log. After a failed write or flush, restart the broker."
      - alert: RmqSendsLackSlaves
        expr: rmq_obstacle{cause="tooFewSlaves"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Sends to {{ $labels.node_id }} fail, because too few slaves are in sync"
          description: "Start or repair its slaves; rmq doctor names them. Meanwhile, rmq broker drain sends producers to other masters."
      - alert: RmqAccessLeaseLapsed
        expr: rmq_obstacle{cause="accessLease"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses all clients"
          description: "It is out of touch with its set, so its users may be outdated. Restore its connection to its master or the controllers."
      - alert: RmqNoWritableMaster
        expr: max by (cluster) (rmq_writable) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No master of {{ $labels.cluster }} takes sends"
          description: "Start a master, or allow writes in its brokerPermission. rmq doctor says which applies."
      - alert: RmqSlaveDoesNotFollow
        expr: rmq_slave_following == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The slave {{ $labels.instance }} of {{ $labels.node_id }} does not copy its master"
          description: "Its master is down or unreachable, or their logs differ. rmq doctor shows the reason."
      - alert: RmqDiskNearlyFull
        expr: rmq_disk_used_ratio >= 0.85
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A disk of {{ $labels.node_id }} is {{ $value | humanizePercentage }} full"
          description: "Messages may be deleted before they expire, and sends soon fail. Free disk space, consume or purge kept backlogs, or lower fileReservedTime for other messages."
      - alert: RmqLogFileHeld
        expr: rmq_log_file_held > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node_id }} can't delete its oldest log file, which is kept for {{ $labels.holder }}"
          description: "Sends fail once the disk is full. rmq doctor shows the cause."
      - alert: RmqStoreDamaged
        expr: rmq_store_damaged_places > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.instance }} has damage that is not repaired"
          description: "Start the other members of its set, and check its disk. rmq doctor names the place and the reason."
      - alert: RmqNotRegistered
        expr: |
          rmq_name_servers_registered < rmq_name_servers
          or rmq_name_servers < on (cluster) group_left max by (cluster) (rmq_name_servers)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node_id }} is not registered at every name server"
          description: "Clients of the other name servers don't find it. Start the name server, or list all of them in namesrvAddr."
      - alert: RmqAddressUnreachable
        # Behind NAT the address is not its own either, but clients arrive.
        expr: rmq_address_is_own == 0 unless on (job, instance) rmq_connections_accepted_total > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "No client has reached {{ $labels.node_id }}, which advertises an address that is not its own"
          description: "Set brokerIP1 to an address at which clients reach the broker. rmq doctor on their machine checks it."
      - alert: RmqSettingsDiffer
        expr: |
          max by (cluster, key) (rmq_setting_checksum{scope="cluster"})
            != min by (cluster, key) (rmq_setting_checksum{scope="cluster"})
          or max by (cluster, node_id, key) (rmq_setting_checksum{scope="set"})
            != min by (cluster, node_id, key) (rmq_setting_checksum{scope="set"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.key }} differs between brokers of {{ $labels.cluster }}"
          description: "Clients get different results from each broker, or after a failover. rmq doctor shows the values."
      - alert: RmqGroupDefinitionsDiffer
        expr: |
          max by (cluster, consumer_group) (rmq_consumer_definition_checksum)
            != min by (cluster, consumer_group) (rmq_consumer_definition_checksum)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} is defined differently on its masters"
          description: "rmq doctor shows the values. Set the right one on all masters with rmq group update."
      - alert: RmqTwoMasters
        expr: rmq_other_masters > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node_id }} has two masters"
          description: "Producers send to either, and consumers miss messages. The log of the broker names both; docs/on-call/two-masters.md says which to stop."
      - alert: RmqConsumersFallBehind
        # Also fires for a stalled group on a topic without new messages.
        expr: |
          max by (cluster, consumer_group, topic) (rocketmq_consumer_lag_latency_milliseconds) > 300000
          and sum by (cluster, consumer_group, topic) (delta(rocketmq_consumer_lag_messages[10m])) >= 0
          unless on (cluster, consumer_group) (rmq_consumer_max_delay_seconds or rmq_consumer_silenced{concern="backlog"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} is more than 5 minutes behind on {{ $labels.topic }} and is not catching up"
          description: "Add consumers (up to the number of queues), or look for slow ones: rmq group lag, rmq group members."
      - alert: RmqConsumersGone
        # Only connected groups report lag, so the lag alert misses a group whose consumers have all died.
        expr: |
          (
            count by (cluster, consumer_group) (rocketmq_consumer_connections{is_system="false"} offset 1h)
              unless on (cluster, consumer_group) rocketmq_consumer_connections
          ) and on (cluster) rocketmq_broker_permission
          unless on (cluster, consumer_group) (rmq_consumer_max_delay_seconds or rmq_consumer_silenced{concern="backlog"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} has lost all its consumers"
          description: "The group had consumers an hour ago. Restart them unless they were stopped on purpose; rmq group lag shows the backlog."
      - alert: RmqBacklogUnattended
        expr: max by (cluster, consumer_group) (rmq_consumer_symptom{symptom="absent"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} has messages waiting and no consumer"
          description: "Start its consumers. If it runs only at times, give it a --max-delay with rmq group update; if it is unused, delete it."
      - alert: RmqGroupStalled
        expr: max by (cluster, consumer_group, topic) (rmq_consumer_symptom{symptom="stalled"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} does not move in a queue of {{ $labels.topic }}"
          description: "Its consumers are connected. rmq group show says what holds it up, and how to skip that message."
      - alert: RmqGroupTooLate
        expr: |
          max by (cluster, consumer_group, topic) (rmq_consumer_symptom{symptom="late"})
          and on (cluster, consumer_group) rmq_consumer_max_delay_seconds
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} is further behind on {{ $labels.topic }} than its max-delay allows"
          description: "Add consumers, or look for slow ones: rmq group lag, rmq group members."
      - alert: RmqGroupFails
        expr: max by (cluster, consumer_group) (rmq_consumer_symptom{symptom="failing"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} fails more of its deliveries than is normal"
          description: "Its messages become dead letters once their retries are used up. Read the consumers' logs; rmq group pause saves the retries meanwhile."
      - alert: RmqGroupThrottled
        expr: max by (cluster, consumer_group) (rmq_consumer_symptom{symptom="throttled"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A quota keeps {{ $labels.consumer_group }} from catching up"
          description: "rmq doctor names the quota. Raise it with rmq quota set."
      - alert: RmqMessagesStranded
        expr: max by (cluster, topic) (rmq_consumer_symptom{symptom="stranded"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.topic }} has messages in queues that no consumer reads"
          description: "It has too few read queues. Raise them with rmq topic update before the messages expire."
      - alert: RmqSendsRefused
        expr: max by (cluster, topic) (rmq_topic_symptom{symptom=~"sendsRefused|someSendsRefused"})
        labels: { severity: warning }
        annotations:
          summary: "Sends to {{ $labels.topic }} keep being refused"
          description: "rmq doctor shows how many, whose, and why."
      - alert: RmqTopicReadOnly
        # Producers fail without reaching a broker. Another master may still take the topic's messages.
        expr: |
          max by (cluster, topic) (rmq_topic_symptom{symptom="readOnly"})
          unless on (cluster, topic) increase(rocketmq_messages_in_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.topic }} is read-only, and gets no messages"
          description: "Make it writable with rmq topic update, or silence it there if it is being retired."
      - alert: RmqProxySilent
        expr: max by (cluster, host) (rmq_proxy_silent)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The proxy on {{ $labels.host }} does not answer"
          description: "Its clients can neither send nor receive. Take it out of its load balancer, and restart it."
      - alert: RmqProxyDown
        # Brokers know only the proxies that have gRPC clients.
        expr: up{job="rocketmq-proxy"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The proxy {{ $labels.instance }} does not answer"
          description: "It is down, frozen or unreachable. Take it out of its load balancer, and restart it."
      - alert: RmqGroupMisSubscribed
        # A topic is unknown only if no broker reports a lag in it.
        expr: |
          max by (cluster, consumer_group, topic, symptom) (
            rmq_consumer_symptom{symptom=~"filtersAll|subscriptionsDiffer"}
            or rmq_consumer_symptom{symptom="unknownTopic"} unless on (consumer_group, topic) rocketmq_consumer_lag_messages
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} misses messages because of its subscription ({{ $labels.symptom }})"
          description: "Its filter matches nothing, its members subscribe differently, or its topic does not exist. rmq doctor shows the details."
      - alert: RmqGroupSkipsWanted
        expr: max by (cluster, consumer_group, topic) (rmq_consumer_symptom{symptom="skipsWanted"})
        labels: { severity: critical }
        annotations:
          summary: "Members of {{ $labels.consumer_group }} skip each other's messages of {{ $labels.topic }}"
          description: "No member subscribes to all that the others do. rmq doctor counts the messages."
      - alert: RmqGroupSharesClientId
        expr: max by (cluster, consumer_group) (rmq_consumer_symptom{symptom="sharedClientId"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Members of {{ $labels.consumer_group }} share a client id"
          description: "Only one of them gets messages. rmq group members shows their addresses."
      - alert: RmqBacklogNearExpiry
        expr: |
          max by (cluster, consumer_group, topic) (
            rmq_consumer_backlog_age_seconds and ignoring (symptom) rmq_consumer_symptom{symptom="nearExpiry"}
          )
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.consumer_group }} is {{ $value | humanizeDuration }} behind on {{ $labels.topic }}, more than 80 % of the retention"
          description: "Its oldest messages will be deleted unread. Raise fileReservedTime with rmq broker config set until it has caught up."
      - alert: RmqBacklogKept
        expr: sum by (cluster, consumer_group, topic) (rmq_kept_bytes{overdue="true"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize1024 }}B of old messages in {{ $labels.topic }} wait for {{ or $labels.consumer_group \"a reader\" }}"
          description: "They stay on the disk until they are consumed. rmq doctor says how to give them up."
      - alert: RmqBacklogsFillDisk
        expr: rmq_kept_disk_full_seconds < 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Unconsumed messages fill the disk of {{ $labels.node_id }} in {{ $value | humanizeDuration }}"
          description: "Sends are then rejected. rmq doctor names the largest backlog; consume it, add space, or run rmq topic purge."
      - alert: RmqMessagesDeletedUnread
        # Fires for a day after the last loss, or until the group is deleted.
        expr: max by (cluster, consumer_group, topic, symptom) (rmq_consumer_symptom{symptom=~"expired|deletedForSpace"})
        labels: { severity: critical }
        annotations:
          summary: "Messages of {{ $labels.topic }} were deleted before {{ $labels.consumer_group }} had consumed them"
          description: "rmq doctor shows how many. Have them sent again or restore a backup, and raise fileReservedTime or add disk space."
      - alert: RmqWaitingMessagesDeleted
        # Fires for a day after the last loss, or until the topic is deleted.
        expr: max by (cluster, topic) (rmq_topic_symptom{symptom="waitingDeleted"})
        labels: { severity: critical }
        annotations:
          summary: "Delayed, timed or transactional messages of {{ $labels.topic }} were deleted before their delivery"
          description: "rmq doctor shows how many. Have them sent again, and add disk space or raise fileReservedTime."
      - alert: RmqTransactionsAbandoned
        expr: sum by (cluster, topic) (rmq_abandoned_transactions) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.topic }} has transactions that no producer has decided"
          description: "rmq message abandoned lists them, and rmq message decide checks them again, commits or drops them."
      - alert: RmqMqttSubscriptionsPaused
        expr: rmq_mqtt_paused_subscriptions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "MQTT subscriptions at {{ $labels.node_id }} get no messages"
          description: "Their topic or the broker is not readable. Check perm with rmq topic show, and brokerPermission."
      - alert: RmqDeadLetters
        # The counter appears with the first dead letter, so increase() alone misses that message.
        expr: |
          (
            sum by (cluster, consumer_group, topic) (increase(rocketmq_send_to_dlq_messages_total[10m])) > 0
            or sum by (cluster, consumer_group, topic) (
              rocketmq_send_to_dlq_messages_total
                unless rocketmq_send_to_dlq_messages_total offset 10m
                and on (job, instance) up offset 10m
            ) > 0
          ) unless on (cluster, consumer_group) rmq_consumer_silenced{concern="failures"}
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumer_group }} has new dead letters from {{ $labels.topic }}"
          description: "The messages reached the group's retry limit and are in %DLQ%{{ $labels.consumer_group }}."
      - alert: RmqFlushFallsBehind
        expr: rocketmq_storage_flush_behind_bytes > 536870912
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node_id }} has more than 512 MB of unflushed messages"
          description: "Messages arrive faster than the disk can flush them. A power cut would lose them (flushDiskType=ASYNC_FLUSH)."
      - alert: RmqTimersFallBehind
        expr: rocketmq_timer_dequeue_latency_milliseconds > 60000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node_id }} delivers timed messages more than a minute late"
          description: "The disk or CPU cannot keep up with the messages that are due. See the broker's log."
      - alert: RmqMirrorFallsBehind
        expr: rmq_mirror_lag_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The mirror of {{ $labels.source_broker }} from {{ $labels.source }} is more than a minute behind"
          description: "Losing the source now would lose these messages. See rmq mirror status, and the mirror's log."
      - alert: RmqMirrorMissedMessages
        expr: increase(rmq_mirror_missed_messages_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.source }} has deleted messages before they were mirrored"
          description: "The mirror was behind for longer than the source keeps messages. See rmq mirror status."
      - alert: RmqCertificateExpires
        expr: rmq_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The TLS certificate of {{ $labels.node_id }} expires within 14 days"
          description: "Replace the certificate and key files. The broker reloads them without a restart."
      - alert: RmqTieredStorageDown
        expr: rmq_tiered_up == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node_id }} can't use its tiered storage"
          description: "Consumers of old messages wait, and expired files stay on the disk until it is full. rmq broker status shows the error."
