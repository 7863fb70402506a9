# Alert rules for Prometheus. They work with any job name, because ottla_build_info identifies the targets that are brokers.
# A rule with a range also requires a current sample (`and METRIC`), so that it does not keep firing for a node that is gone.
groups:
  - name: ottla
    rules:
      # These two cover each kind of docs/problems.md that has no alert of its own below.
      - alert: OttlaProblem
        expr: |
          count by (job, cluster_id, kind, subject) (
            (ottla_problems{severity="problem", kind!~"no_controller|no_leader|under_min_isr|under_replicated|clock_wrong|directory_offline|disk_full|disk_hung|disk_slow|replica_damaged"} > 0)
            * on (job, instance) group_left (cluster_id) ottla_cluster_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster_id }} has the problem {{ $labels.kind }}{{ with $labels.subject }} ({{ . }}){{ end }}"
          description: "{{ $value }} of its nodes report it. `ottla cluster status` and the status page have the details and the next step."
          runbook: docs/troubleshooting.md#ottlaproblem-or-ottlawarning-fires
      - alert: OttlaWarning
        expr: |
          count by (job, cluster_id, kind, subject) (
            (ottla_problems{severity="warning", kind!~"disk_low|records_lost|mirror_failing|registry_failing|limit_near|group_behind|group_deserted"} > 0)
            * on (job, instance) group_left (cluster_id) ottla_cluster_info)
        # The warning of a client that tries seldom stays in the list for up to ten minutes.
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster_id }} has the warning {{ $labels.kind }}{{ with $labels.subject }} ({{ . }}){{ end }}"
          description: "{{ $value }} of its nodes report it. `ottla cluster status` and the status page have the details and the next step."
          runbook: docs/troubleshooting.md#ottlaproblem-or-ottlawarning-fires
      - alert: OttlaBrokerDown
        expr: up == 0 and on (job, instance) max_over_time(ottla_build_info[1d]) or up{job=~".*ottla.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.instance }} cannot be scraped"
          description: "No metrics for a minute: the process is down, or its HTTP listener is unreachable."
          runbook: docs/troubleshooting.md#a-node-is-down-or-keeps-restarting
      - alert: OttlaClusterMissing
        # Service discovery drops the target of a deleted pod, so there is no `up` for OttlaBrokerDown.
        expr: count by (job, cluster_id) (max_over_time(ottla_cluster_info[1h]) unless on (job, instance) up) unless on (job, cluster_id) ottla_cluster_info
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of cluster {{ $labels.cluster_id }} reports metrics"
          description: "Its targets have disappeared from Prometheus. The alert ends after an hour, in case that was intended."
          runbook: docs/troubleshooting.md#a-node-is-down-or-keeps-restarting
      - alert: OttlaRestartLoop
        expr: changes(process_start_time_seconds[15m]) > 2 and on (job, instance) max_over_time(ottla_build_info[15m])
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.instance }} keeps restarting"
          description: "It restarted {{ $value }} times in 15 minutes. Its log and exit code show the reason."
          runbook: docs/troubleshooting.md#a-node-is-down-or-keeps-restarting
      - alert: OttlaNoActiveController
        expr: max by (job, cluster_id) (ottla_cluster_has_controller * on (job, instance) group_left (cluster_id) ottla_cluster_info) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster_id }} has no active controller"
          description: "Topics cannot be created and partition leaders cannot be elected."
          runbook: docs/troubleshooting.md#no-active-controller
      - alert: OttlaClusterIdTakenTwice
        expr: sum by (job, cluster_id) (kafka_controller_kafkacontroller_activecontrollercount * on (job, instance) group_left (cluster_id) ottla_cluster_info) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} clusters use the cluster id {{ $labels.cluster_id }}"
          description: "Each has its own controller, so they are separate clusters. Clients that know addresses of both can confuse them. A new cluster id needs empty data directories, so copy the topics of that cluster first."
          runbook: docs/troubleshooting.md#clients-reach-the-wrong-cluster
      - alert: OttlaOfflinePartitions
        expr: max by (job, cluster_id) (ottla_cluster_offline_partitions * on (job, instance) group_left (cluster_id) ottla_cluster_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.cluster_id }} have no leader"
          description: "Clients can neither produce to them nor consume from them."
          runbook: docs/troubleshooting.md#offline-partitions
      - alert: OttlaUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} are below min.insync.replicas"
          description: "Produce requests with acks=all to these partitions fail."
          runbook: docs/troubleshooting.md#under-replicated-partitions
      - alert: OttlaUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} are under-replicated"
          description: "A replica is down or cannot keep up."
          runbook: docs/troubleshooting.md#under-replicated-partitions
      - alert: OttlaIsrKeepsShrinking
        expr: rate(kafka_server_replicamanager_isrshrinks_total[5m]) > 0 and kafka_server_replicamanager_isrshrinks_total
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Followers of {{ $labels.instance }} keep falling out of sync"
          description: "Each time, produce requests with acks=all wait for replica.lag.time.max.ms. Check the followers' disks and network."
          runbook: docs/troubleshooting.md#under-replicated-partitions
      - alert: OttlaReplicaLagGrows
        expr: kafka_server_replicafetchermanager_maxlag > kafka_server_replicafetchermanager_maxlag offset 5m
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A replica on {{ $labels.instance }} falls further behind its leader"
          description: "Its disk is full or slow, or a replication throttle is below the rate of the producers."
          runbook: docs/troubleshooting.md#under-replicated-partitions
      - alert: OttlaControllerKeepsChanging
        expr: max by (job, cluster_id) (changes(kafka_server_raftmetrics_current_epoch[15m]) * on (job, instance) group_left (cluster_id) ottla_cluster_info) > 6
        labels: {severity: warning}
        annotations:
          summary: "The controllers of cluster {{ $labels.cluster_id }} keep electing a new leader"
          description: "Check their disks, their memory and the network between them."
          runbook: docs/troubleshooting.md#no-active-controller
      - alert: OttlaVoterWithoutLeader
        expr: kafka_server_raftmetrics_current_state{current_state="unattached"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Voter {{ $labels.instance }} takes no part in its quorum"
          description: "It hears no leader, or its disk is full. Its /readyz and its log show the reason."
          runbook: docs/troubleshooting.md#no-active-controller
      - alert: OttlaOfflineLogDirectory
        expr: sum without (kind, subject) (ottla_problems{kind="directory_offline"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} data directories of {{ $labels.instance }} have failed"
          description: "Their disk returned an error; the partitions on them are offline on this broker."
          runbook: docs/troubleshooting.md#disk-failure
      - alert: OttlaRecordsLost
        expr: max without (kind, subject) (label_replace(ottla_problems{kind="records_lost", severity!="muted"}, "path", "$1", "subject", "(.*)")) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} may lack acknowledged records"
          description: "The broker has found damaged or missing records. `ottla cluster status` and its log say which. Check the disk."
          runbook: docs/troubleshooting.md#data-loss-at-startup
      - alert: OttlaReplicaDamaged
        expr: sum without (kind, subject) (ottla_problems{kind="replica_damaged"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged"
          description: "The broker has not been able to repair them. `ottla cluster status` names the partitions and the offsets."
          runbook: docs/troubleshooting.md#corrupt-replica
      - alert: OttlaDiskHung
        expr: max without (kind, subject) (label_replace(ottla_problems{kind="disk_hung"}, "path", "$1", "subject", "(.*)")) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.path }} on {{ $labels.instance }} hangs"
          description: "The broker leaves its cluster until the disk answers, if other brokers can take over. Check the disk."
          runbook: docs/troubleshooting.md#hung-or-slow-disk
      - alert: OttlaDiskSlow
        expr: max without (kind, subject) (label_replace(ottla_problems{kind="disk_slow"}, "path", "$1", "subject", "(.*)")) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.path }} on {{ $labels.instance }} is far slower than the others"
          description: "The broker stays out of the ISRs that can do without it. `ottla cluster status` has the times. Check the disk."
          runbook: docs/troubleshooting.md#hung-or-slow-disk
      - alert: OttlaClockWrong
        expr: sum without (kind, subject) (ottla_problems{kind="clock_wrong"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong"
          description: "Most other brokers disagree with it by ottla_clock_error_seconds. Check its time synchronisation."
          runbook: docs/troubleshooting.md#clock-skew
      - alert: OttlaDiskFull
        expr: max without (kind, subject) (label_replace(ottla_problems{kind="disk_full"}, "path", "$1", "subject", "(.*)")) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} is full, produce requests are rejected"
          description: "Free space is below ottla.disk.reserve.bytes. Consumers are not affected. Producers can continue once there is enough space."
          runbook: docs/troubleshooting.md#disk-full
      - alert: OttlaDiskSpaceLow
        expr: max without (kind, subject) (label_replace(ottla_problems{kind="disk_low", severity!="muted"}, "path", "$1", "subject", "(.*)")) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} has less than 10% free space"
          description: "Reduce retention or add disk space before produce requests are rejected."
          runbook: docs/troubleshooting.md#disk-full
      - alert: OttlaDiskFillsInADay
        expr: predict_linear(ottla_log_dir_free_bytes[6h], 24 * 3600) < 0 and ottla_log_dir_free_bytes unless ottla_log_dir_full == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} will be full within a day"
          description: "Based on its growth in the last six hours."
          runbook: docs/troubleshooting.md#disk-full
      - alert: OttlaRemoteCopyStalls
        expr: kafka_server_brokertopicmetrics_remotecopylagbytes{topic=""} > 0 and rate(kafka_server_brokertopicmetrics_remotecopybytes_total{topic=""}[10m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} copies no segments to the remote tier"
          description: "They stay on its disk, which can fill. Its status page has the reason."
          runbook: docs/troubleshooting.md#tiered-storage-errors
      - alert: OttlaRemoteTierFails
        expr: ottla_remote_failing_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Tiered storage keeps failing for {{ $value }} partitions of {{ $labels.instance }}"
          description: "Their segments or objects are not removed. Its status page has the reason."
          runbook: docs/troubleshooting.md#tiered-storage-errors
      - alert: OttlaRemoteReadsFail
        expr: rate(kafka_server_brokertopicmetrics_remotefetcherrors_total{topic=""}[5m]) > 0 and kafka_server_brokertopicmetrics_remotefetcherrors_total{topic=""}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read from the remote tier"
          description: "Consumers of old records wait. Its status page has the reason."
          runbook: docs/troubleshooting.md#tiered-storage-errors
      - alert: OttlaProduceSlow
        expr: kafka_network_requestmetrics_totaltimems{request="Produce", quantile="0.99"} > 500
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of Produce latency on {{ $labels.instance }} is {{ $value | printf \"%.0f\" }} ms"
          description: "1 in 100 Produce requests of the last minutes took at least this long."
          runbook: docs/troubleshooting.md#high-latency
      - alert: OttlaWorkersSaturated
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.2 and on (job, instance) ottla_build_info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Request threads on {{ $labels.instance }} are idle only {{ $value | humanizePercentage }} of the time"
          description: "Latency will increase with more load. Add CPUs or move partitions."
          runbook: docs/troubleshooting.md#high-latency
      - alert: OttlaFileDescriptorsNearLimit
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) ottla_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: "Raise the limit (LimitNOFILE), or look for clients that do not close their connections."
          runbook: docs/troubleshooting.md#a-limit-is-reached
      - alert: OttlaLimitNearlyReached
        expr: ottla_limit_used / (ottla_limit_capacity > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients use {{ $value | humanizePercentage }} of the limit {{ $labels.limit }} on {{ $labels.instance }}"
          description: "At the limit, clients are refused or have to wait."
          runbook: docs/troubleshooting.md#a-limit-is-reached
      - alert: OttlaSchemaRegistryBehind
        expr: ottla_schema_registry_current == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The schema registry on {{ $labels.instance }} cannot read the topic _schemas"
          description: "It serves only the schemas that it knows, and takes no new ones. /readyz?verbose has the reason."
          runbook: docs/troubleshooting.md#schema-registry-error-50001
      - alert: OttlaMirrorStopped
        expr: ottla_mirror_partitions{state="stopped"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} have stopped mirroring {{ $labels.source }}"
          description: "They could no longer be exact copies, and keep their records. `ottla mirror status` has the reason."
          runbook: docs/troubleshooting.md#a-mirror-is-waiting-or-stopped
      - alert: OttlaMirrorBehind
        # A source that is down raises one alert on each broker, and not one for each topic.
        expr: max without (topic) (ottla_mirror_lag_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A mirror of {{ $labels.source }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "The mirror waits, has stopped, or copies too slowly. `ottla mirror status` says which."
          runbook: docs/troubleshooting.md#a-mirror-is-waiting-or-stopped
      - alert: OttlaMirrorSyncFailing
        expr: ottla_mirror_sync_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot copy topics, configs or group offsets from {{ $labels.source }}"
          description: "New partitions are missing here, and groups would read records again after a forced promotion. The broker's log has the reason."
          runbook: docs/troubleshooting.md#a-mirror-is-waiting-or-stopped
      - alert: OttlaConsumerLagGrows
        expr: |
          deriv(kafka_consumergroup_lag_sum[15m]) > 0
          and min_over_time(kafka_consumergroup_lag_sum[15m]) > 1000
          and on (job, instance, consumergroup) kafka_consumergroup_members > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The lag of group {{ $labels.consumergroup }} on topic {{ $labels.topic }} grows by {{ $value | humanize }} records per second"
          description: "Its members consume more slowly than producers write. Add members, or look for one that is stuck."
          runbook: docs/troubleshooting.md#consumer-lag-grows
      - alert: OttlaConsumerLagUnknown
        expr: count by (job, instance) (sum by (job, instance, consumergroup) (ottla_consumergroup_lag_unknown_partitions) > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not know the lag of {{ $value }} groups"
          description: "Their partitions have no leader, or it does not answer this broker. The other alerts for lag miss these topics."
          runbook: docs/troubleshooting.md#consumer-lag-grows
      - alert: OttlaConsumerGroupEmptyWithLag
        # The broker tells a service that has lost its consumers from a job that has ended.
        expr: max without (kind, subject) (ottla_problems{kind="group_deserted", severity="warning"}) > 0
        for: 25m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups on {{ $labels.instance }} have lost their consumers, and have lag"
          description: "`ottla cluster status` names them. Start their consumers, or delete the groups that are no longer needed."
          runbook: docs/troubleshooting.md#consumer-lag-grows
