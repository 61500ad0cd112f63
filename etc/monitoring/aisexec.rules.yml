# Alerting rules for the metrics of aisexec-exporter(8). Add to prometheus.yml:
#     rule_files: [/usr/share/aisexec/aisexec.rules.yml]
groups:
  - name: aisexec
    rules:
      # A node in standby that has shut down cleanly raises no alert for 15 minutes, if nothing else fails.
      # This series exists for each instance that sees such an absence.
      - record: aisexec:sees_planned_absence
        expr: max by (instance, job) (aisexec_node_planned_absence_seconds) < 15 * 60

      # This series exists for the instance of the absent node.
      - record: aisexec:absent_as_planned
        expr: >-
          last_over_time(aisexec_local_node_info[1d]) and on (job, cluster, node, name)
          ((aisexec_node_planned_absence_seconds and on (instance, job) aisexec:sees_planned_absence)
          * on (instance, job) group_left (cluster) aisexec_cluster_info)

      - alert: AisexecNotQuorate
        expr: aisexec_quorate == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          description: >-
            Its partition has too few votes: services are stopped there, and operations that need quorum block.
            Start the missing nodes or repair the network.

      # The states are those of `aisctl status`. A node that is cut off reports "unknown", so it raises neither
      # of the next two alerts for services that run elsewhere.
      - alert: AisexecServiceWithoutActive
        expr: >-
          max by (job, cluster, service)
          (aisexec_service_health{state="failed"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} has failed"
          description: "Run `aisctl status` for the reason and the next step."

      - alert: AisexecServiceDegraded
        expr: >-
          max by (job, cluster, service)
          (aisexec_service_health{state="degraded"} * on (instance, job) group_left (cluster) aisexec_cluster_info
          unless on (instance, job) aisexec:sees_planned_absence) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} is degraded"
          description: "It may not survive the next failure. Run `aisctl status` for the reason and the next step."

      - alert: AisexecServiceUnknown
        expr: >-
          min by (job, cluster, service)
          (aisexec_service_health{state="unknown"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No monitored node knows the state of service {{ $labels.service }}"
          description: >-
            It may be running on a node that is cut off, so do not start it by hand. Run `aisctl status` on each node.

      # Covers faults that belong to no service, and a service that alternates between bad states.
      - alert: AisexecClusterNotHealthy
        expr: >-
          max by (job, cluster)
          (sum without (state) (aisexec_cluster_health{state=~"degraded|failed|unknown"})
          * on (instance, job) group_left (cluster) aisexec_cluster_info
          unless on (instance, job) aisexec:sees_planned_absence) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has not been healthy for 15 minutes"
          description: "Run `aisctl status` for the reason and the next step."

      # The range bridges the short breaks in which the member leaves the ring and rejoins.
      - alert: AisexecDeliveryStalled
        expr: >-
          max by (job, cluster)
          (max_over_time(aisexec_notice{kind="delivery_stalled"}[1m])
          * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} delivers no messages"
          description: >-
            A member gets the token, but not all messages. The store and locks wait, and no service can move.
            Run `aisctl status` for the node and the next step.

      - alert: AisexecStateWaits
        expr: >-
          max by (job, cluster)
          (aisexec_durable_waits_for_nodes * on (instance, job) group_left (cluster) aisexec_cluster_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Durable state is waiting for nodes that may have newer data"
          description: >-
            Clients cannot use durable state until they rejoin. `aisctl status` lists these nodes; start them.
            If they are permanently lost, run `aisctl state go-on`, which can lose data.

      - alert: AisexecDiskFailing
        expr: aisexec_durable_disk_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write durable state to disk"
          description: >-
            The disk is full or failing. Run `aisctl status` on that node to see the error. Clients are unaffected
            while the other nodes store enough copies.

      - alert: AisexecDiskNearlyFull
        expr: >-
          max by (job, cluster, name)
          (aisexec_notice{kind="disk_nearly_full"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The state disk or /run of {{ $labels.name }} is nearly full"
          description: "The journal or systemd may run out of space. Free space; `aisctl status` says how much is needed."

      - alert: AisexecDiskSlow
        expr: >-
          max by (job, cluster, name)
          (aisexec_notice{kind="disk_slow"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The state disk of {{ $labels.name }} is slow"
          description: "Durable writes may wait for it. Reduce the load on the disk, or replace it."

      - alert: AisexecStoreFull
        expr: >-
          max by (job, cluster)
          (aisexec_notice{kind="store_full"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The key-value store of {{ $labels.cluster }} is full"
          description: "Writes that do not fit fail. Delete keys or leases; `aisctl status` names the limit."

      - alert: AisexecStoreNearlyFull
        expr: >-
          max by (job, cluster)
          (aisexec_notice{kind="store_nearly_full"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The key-value store of {{ $labels.cluster }} is nearly full"
          description: "It has reached 80 % of a limit. Delete keys or leases; `aisctl status` names the limit."

      - alert: AisexecQueueNearlyFull
        expr: >-
          max by (job, cluster)
          (aisexec_notice{kind="queue_nearly_full"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A queue of {{ $labels.cluster }} is nearly full"
          description: "It has reached 80 % of a limit. Start more readers or workers; `aisctl status` names the queue."

      - alert: AisexecCertificateExpired
        expr: >-
          max by (job, cluster, name)
          (aisexec_notice{kind="certificate_expired"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A gateway certificate on {{ $labels.name }} has expired"
          description: "New connections that need it fail. `aisctl status` names the file, and says how to renew it."

      - alert: AisexecCertificateExpiring
        expr: >-
          max by (job, cluster, name)
          (aisexec_notice{kind="certificate_expiring"} * on (instance, job) group_left (cluster) aisexec_cluster_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A gateway certificate on {{ $labels.name }} expires within 30 days"
          description: "Renew it before etcd clients fail. `aisctl status` names the file, and says how to renew it."

      - alert: AisexecDown
        expr: aisexec_up == 0 unless on (instance, job) aisexec:absent_as_planned
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The cluster daemon on {{ $labels.instance }} is down"
          description: >-
            The machine is up, but aisexec or corosync is not running or not responding.
            Run `systemctl status corosync` to see why.

      - alert: AisexecExporterGone
        expr: last_over_time(aisexec_up[1d]) unless aisexec_up unless on (instance, job) aisexec:absent_as_planned
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "No metrics from {{ $labels.instance }}"
          description: >-
            The machine is off or unreachable, or aisexec-exporter has stopped. If the node was removed
            permanently, this alert clears after a day.

      # A node without quorum does not raise this alert: the absent node may have joined another partition.
      - alert: AisexecNodeMissing
        expr: >-
          max by (job, cluster, node, name)
          (sum without (state) (aisexec_node_state{state=~"lost|off"})
          * on (instance, job) group_left (cluster) aisexec_cluster_info
          and on (instance, job) aisexec_quorate == 1
          unless on (instance, job) aisexec:sees_planned_absence) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} ({{ $labels.name }}) is not in the ring"
          description: >-
            It was shut down, has crashed or is unreachable. Run `aisctl node list` for the reason and the next step.

      - alert: AisexecNoSpareVote
        expr: >-
          aisexec_quorate == 1 and aisexec_votes == aisexec_votes_needed and aisexec_votes < aisexec_votes_expected
          unless on (instance, job) aisexec:sees_planned_absence
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will lose quorum if one more node fails"
          description: "Nodes are missing, and the remaining votes only just reach quorum. Restore the missing nodes."

      - alert: AisexecQuorumDeviceSilent
        expr: aisexec_quorum_device_voting == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the quorum device gives no vote"
          description: >-
            The next node failure may end quorum. Check the connection with `corosync-qdevice-tool -s` on this node
            and `corosync-qnetd-tool -l` on the server.

      - alert: AisexecLinkDown
        expr: aisexec_link_up == 0 and on (instance, job, node) aisexec_node_joined == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: link {{ $labels.link }} to node {{ $labels.node }} ({{ $labels.name }}) is down"
          description: >-
            Traffic uses another link, which may be the last one.
            Check the cable, switch and interface of this link.

      - alert: AisexecLinkFlaps
        expr: increase(aisexec_link_changes_total{state="down"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: link {{ $labels.link }} to node {{ $labels.node }} is flapping"
          description: "Often a loose cable, a port that renegotiates, or a duplicate address."

      - alert: AisexecTokenLost
        expr: increase(aisexec_totem_token_losses_total{state="operational"}[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost the token {{ $value | humanize }} times within an hour"
          description: >-
            Each loss pauses message delivery until a new ring forms. If no node was down, a machine is overloaded
            or paused, or the network is losing packets. The log names the node.

      - alert: AisexecNotScheduled
        expr: time() - aisexec_not_scheduled_timestamp_seconds < 600
        labels: {severity: warning}
        annotations:
          summary: "The daemon on {{ $labels.instance }} was not scheduled in time"
          description: >-
            The pause nearly caused a token timeout. The machine is overloaded, or is a virtual machine that was paused
            or migrated. Reduce its load, or raise `totem.early_token` if that is set, and otherwise `totem.token`.

      - alert: AisexecRetransmits
        expr: >-
          rate(aisexec_totem_retransmitted_frames_total[5m])
          > ignoring (direction) 0.05 * rate(aisexec_totem_message_frames_total{direction="tx"}[5m])
          and on (instance, job) rate(aisexec_totem_retransmitted_frames_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} retransmits more than 5 % of its messages"
          description: >-
            Frequent retransmits reduce throughput. Check the network, its buffers, and the CPU load of the node
            that requests them, which the log names.

      - alert: AisexecProgramDoesNotRead
        expr: aisexec_program_waiting_events > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.program }} on {{ $labels.instance }} is not reading its events ({{ $labels.service }})"
          description: "The client hangs or is too slow. If too many events queue up, the daemon disconnects it."

      - alert: AisexecMessagesWait
        expr: >-
          max by (job, cluster)
          (aisexec_msg_oldest_message_seconds * on (instance, job) group_left (cluster) aisexec_cluster_info) > 600
        labels: {severity: warning}
        annotations:
          summary: "A message has waited {{ $value | humanizeDuration }} in a queue"
          description: "The queue is not being read. `aisctl queue list` lists the queues and their readers."
