# Alerts for automatic failover. They assume that a job named `rocketmq-controller` scrapes controllerMetricsPort.
groups:
  - name: rmq-controller
    rules:
      - alert: RmqControllerDown
        expr: up{job="rocketmq-controller"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The controller at {{ $labels.instance }} does not answer"
          description: "Start its name server. Failover works as long as one controller reaches etcd."
      - alert: RmqFailoverImpossible
        expr: max by (controller_group) (rmq_controller_engine_up) == 0 or absent(rmq_controller_engine_up)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No controller can write to etcd"
          description: "Masters keep serving, but none can be replaced, and a slave that fails blocks its master's sends. rmq doctor shows the error: etcd may lack a majority of its members, or be full."
      - alert: RmqSetHasNoMaster
        expr: max by (cluster, broker_set) (rmq_controller_set_has_master) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.broker_set }} has no master"
          description: "No member of the in-sync set is alive. rmq broker set names them; start one."
      - alert: RmqSetHasNoStandby
        expr: max by (cluster, broker_set) (rmq_controller_set_members_in_sync) < 2
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The master of {{ $labels.broker_set }} can't be replaced"
          description: "No slave is in sync. rmq broker set says why; start the slaves or see their logs."
      - alert: RmqEtcdHasNoSpare
        expr: max by (controller_group) (rmq_controller_etcd_silent > 0 and rmq_controller_etcd_spare < 1)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "etcd would not survive the loss of one more host"
          description: "rmq doctor names the member that does not answer. Start it, or run rmq cluster deploy if it has lost its data."
      - alert: RmqSetHasNoSpare
        expr: >-
          label_replace(rmq_member_spare_count == 0, "broker_set", "$1", "node_id", "(.*)")
          and on (cluster, broker_set) (1 < rmq_controller_set_members_in_sync < rmq_controller_set_members)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.broker_set }} would reject sends after the loss of one more host"
          description: "Only minInSyncReplicas members are in sync. Bring back the missing member, or add one."
      - alert: RmqSetMemberMissing
        expr: min by (cluster, broker_set) (rmq_controller_set_members - rmq_controller_set_members_in_sync) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A member of {{ $labels.broker_set }} is not in sync"
          description: "rmq broker set says why. Remove a member that is gone for good with rmq broker forget."
      - alert: RmqSetFlaps
        expr: max by (cluster, broker_set) (changes(rmq_controller_set_epoch[30m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.broker_set }} keeps changing its master"
          description: "The name servers log the reason of each election. Look for crashes, swapping or packet loss."
      - alert: RmqMemberWithoutController
        expr: rmq_member_controller_reachable == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches no controller"
          description: "The broker keeps its role, but its set can't change. Check controllerAddr and the broker's log."
      - alert: RmqMessagesPutAside
        expr: delta(rmq_member_cut_bytes[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has put messages aside after a failover"
          description: "Unless the election was unclean, none was acknowledged. rmq message resend sends the files in rmq/cut of its store; delete them afterwards."
