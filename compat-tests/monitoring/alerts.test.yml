# Unit tests of the alert rules: promtool test rules alerts.test.yml
rule_files: [../../grafana/alerts/broker.rules.yml]
evaluation_interval: 1m
tests:
  - name: two single nodes share a job, and nothing is wrong
    interval: 1m
    input_series:
      - series: 'ottla_cluster_has_controller{job="kafka", instance="a"}'
        values: 1x30
      - series: 'ottla_cluster_has_controller{job="kafka", instance="b"}'
        values: 1x30
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="a"}'
        values: 1x30
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="b"}'
        values: 1x30
      - series: 'ottla_cluster_info{job="kafka", instance="a", cluster_id="A", node_id="1"}'
        values: 1x30
      - series: 'ottla_cluster_info{job="kafka", instance="b", cluster_id="B", node_id="1"}'
        values: 1x30
    alert_rule_test:
      - {eval_time: 20m, alertname: OttlaNoActiveController, exp_alerts: []}
      - {eval_time: 20m, alertname: OttlaClusterIdTakenTwice, exp_alerts: []}
  - name: no broker of a cluster is its controller, and it is enough that one of them hears from it
    interval: 1m
    input_series:
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="a"}'
        values: 0x30
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="b"}'
        values: 0x30
      - series: 'ottla_cluster_has_controller{job="kafka", instance="a"}'
        values: 1x10 0x20
      - series: 'ottla_cluster_has_controller{job="kafka", instance="b"}'
        values: 0x30
      - series: 'ottla_cluster_info{job="kafka", instance="a", cluster_id="A", node_id="1"}'
        values: 1x30
      - series: 'ottla_cluster_info{job="kafka", instance="b", cluster_id="A", node_id="2"}'
        values: 1x30
    alert_rule_test:
      - {eval_time: 10m, alertname: OttlaNoActiveController, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaNoActiveController
        exp_alerts:
          - exp_labels: {job: kafka, cluster_id: A, severity: critical}
            exp_annotations:
              summary: Cluster A has no active controller
              description: Topics cannot be created and partition leaders cannot be elected.
              runbook: docs/troubleshooting.md#no-active-controller
  - name: a cluster has a short trouble, and after half an hour lasting ones, each reported once
    interval: 1m
    input_series:
      - series: 'ottla_cluster_info{job="kafka", instance="a", cluster_id="A", node_id="1"}'
        values: 1x60
      - series: 'ottla_cluster_offline_partitions{job="kafka", instance="a"}'
        values: 0x30 2x30
      - series: 'kafka_server_raftmetrics_current_epoch{job="kafka", instance="a"}'
        values: 1x15 2x15 3+1x30
      - series: 'ottla_cluster_info{job="kafka", instance="b", cluster_id="A", node_id="2"}'
        values: 1x60
      - series: 'ottla_cluster_offline_partitions{job="kafka", instance="b"}'
        values: 0x30 2x30
      - series: 'kafka_server_raftmetrics_current_epoch{job="kafka", instance="b"}'
        values: 1x15 2x15 3+1x30
      - series: 'kafka_server_replicamanager_isrshrinks_total{job="kafka", instance="a"}'
        values: 0x15 40x15 41+1x30
      - series: 'kafka_server_replicafetchermanager_maxlag{job="kafka", instance="b"}'
        values: 3000-100x30 0+100x30
    alert_rule_test:
      - {eval_time: 20m, alertname: OttlaOfflinePartitions, exp_alerts: []}
      - eval_time: 55m
        alertname: OttlaOfflinePartitions
        exp_alerts:
          - exp_labels: {job: kafka, cluster_id: A, severity: critical}
            exp_annotations:
              summary: 2 partitions of cluster A have no leader
              description: Clients can neither produce to them nor consume from them.
              runbook: docs/troubleshooting.md#offline-partitions
      - {eval_time: 20m, alertname: OttlaIsrKeepsShrinking, exp_alerts: []}
      - eval_time: 55m
        alertname: OttlaIsrKeepsShrinking
        exp_alerts:
          - exp_labels: {job: kafka, instance: a, severity: warning}
            exp_annotations:
              summary: Followers of a keep falling out of sync
              description: Each time, produce requests with acks=all wait for replica.lag.time.max.ms. Check the followers' disks and network.
              runbook: docs/troubleshooting.md#under-replicated-partitions
      - {eval_time: 25m, alertname: OttlaReplicaLagGrows, exp_alerts: []}
      - eval_time: 55m
        alertname: OttlaReplicaLagGrows
        exp_alerts:
          - exp_labels: {job: kafka, instance: b, severity: warning}
            exp_annotations:
              summary: A replica on b falls further behind its leader
              description: Its disk is full or slow, or a replication throttle is below the rate of the producers.
              runbook: docs/troubleshooting.md#under-replicated-partitions
      - {eval_time: 20m, alertname: OttlaControllerKeepsChanging, exp_alerts: []}
      - eval_time: 55m
        alertname: OttlaControllerKeepsChanging
        exp_alerts:
          - exp_labels: {job: kafka, cluster_id: A, severity: warning}
            exp_annotations:
              summary: The controllers of cluster A keep electing a new leader
              description: Check their disks, their memory and the network between them.
              runbook: docs/troubleshooting.md#no-active-controller
  - name: a voter is without a leader, first for an election and then for long
    interval: 1m
    input_series:
      - series: 'kafka_server_raftmetrics_current_state{job="kafka", instance="a", current_state="unattached"}'
        values: 1 stale _x8 1x10
    alert_rule_test:
      - {eval_time: 3m, alertname: OttlaVoterWithoutLeader, exp_alerts: []}
      - eval_time: 15m
        alertname: OttlaVoterWithoutLeader
        exp_alerts:
          - exp_labels: {job: kafka, instance: a, current_state: unattached, severity: warning}
            exp_annotations:
              summary: Voter a takes no part in its quorum
              description: It hears no leader, or its disk is full. Its /readyz and its log show the reason.
              runbook: docs/troubleshooting.md#no-active-controller
  - name: two clusters were formatted with one id
    interval: 1m
    input_series:
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="a"}'
        values: 1x30
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="b"}'
        values: 1x30
      - series: 'ottla_cluster_info{job="kafka", instance="a", cluster_id="A", node_id="1"}'
        values: 1x30
      - series: 'ottla_cluster_info{job="kafka", instance="b", cluster_id="A", node_id="1"}'
        values: 1x30
    alert_rule_test:
      - {eval_time: 20m, alertname: OttlaNoActiveController, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaClusterIdTakenTwice
        exp_alerts:
          - exp_labels: {job: kafka, cluster_id: A, severity: warning}
            exp_annotations:
              summary: 2 clusters use the cluster id A
              description: "Each has its own controller, so they are separate clusters. Clients that know addresses of both can confuse them. A new cluster id needs empty data directories, so copy the topics of that cluster first."
              runbook: docs/troubleshooting.md#clients-reach-the-wrong-cluster
  - name: a broker is down, whatever its job is called
    interval: 1m
    input_series:
      - series: 'up{job="kafka", instance="a"}'
        values: 1x10 0x20
      - series: 'up{job="ottla", instance="never-up"}'
        values: 0x30
      - series: 'up{job="other", instance="b"}'
        values: 0x30
      - series: 'ottla_build_info{job="kafka", instance="a", version="1"}'
        values: 1x10 stale
    alert_rule_test:
      - eval_time: 20m
        alertname: OttlaBrokerDown
        exp_alerts:
          - exp_labels: {job: kafka, instance: a, severity: critical}
            exp_annotations:
              summary: Broker a cannot be scraped
              description: "No metrics for a minute: the process is down, or its HTTP listener is unreachable."
              runbook: docs/troubleshooting.md#a-node-is-down-or-keeps-restarting
          - exp_labels: {job: ottla, instance: never-up, severity: critical}
            exp_annotations:
              summary: Broker never-up cannot be scraped
              description: "No metrics for a minute: the process is down, or its HTTP listener is unreachable."
              runbook: docs/troubleshooting.md#a-node-is-down-or-keeps-restarting
  - name: numbers are rounded
    interval: 1m
    input_series:
      - series: 'kafka_network_requestmetrics_totaltimems{job="ottla", instance="a", request="Produce", quantile="0.99"}'
        values: 1234.5678x30
      - series: 'ottla_problems{job="ottla", instance="a", kind="disk_low", severity="warning", subject="/data"}'
        values: 1x30
    alert_rule_test:
      - eval_time: 20m
        alertname: OttlaProduceSlow
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, request: Produce, quantile: "0.99", severity: warning}
            exp_annotations:
              summary: The 99th percentile of Produce latency on a is 1235 ms
              description: 1 in 100 Produce requests of the last minutes took at least this long.
              runbook: docs/troubleshooting.md#high-latency
      - eval_time: 20m
        alertname: OttlaDiskSpaceLow
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, path: /data, severity: warning}
            exp_annotations:
              summary: /data on a has less than 10% free space
              description: Reduce retention or add disk space before produce requests are rejected.
              runbook: docs/troubleshooting.md#disk-full
  - name: one limit fills up, one is full for a moment, and one is turned off
    interval: 1m
    input_series:
      - series: 'ottla_limit_used{job="ottla", instance="a", limit="metadata_bytes"}'
        values: 100x10 900x20
      - series: 'ottla_limit_capacity{job="ottla", instance="a", limit="metadata_bytes"}'
        values: 1000x30
      - series: 'ottla_limit_used{job="ottla", instance="a", limit="handshakes"}'
        values: 0x18 1000x2 0x10
      - series: 'ottla_limit_capacity{job="ottla", instance="a", limit="handshakes"}'
        values: 1000x30
      - series: 'ottla_limit_used{job="ottla", instance="a", limit="connections"}'
        values: 1x30
      - series: 'ottla_limit_capacity{job="ottla", instance="a", limit="connections"}'
        values: 0x30
    alert_rule_test:
      - {eval_time: 10m, alertname: OttlaLimitNearlyReached, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaLimitNearlyReached
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, limit: metadata_bytes, severity: warning}
            exp_annotations:
              summary: Clients use 90% of the limit metadata_bytes on a
              description: At the limit, clients are refused or have to wait.
              runbook: docs/troubleshooting.md#a-limit-is-reached
  - name: a full disk is told of once
    interval: 1m
    input_series:
      - series: 'ottla_cluster_info{job="ottla", instance="a", cluster_id="A", node_id="1"}'
        values: 1x30
      - series: 'ottla_problems{job="ottla", instance="a", kind="disk_full", severity="problem", subject="/data"}'
        values: 1x30
    alert_rule_test:
      - {eval_time: 20m, alertname: OttlaProblem, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaDiskFull
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, path: /data, severity: critical}
            exp_annotations:
              summary: "/data on a is full, produce requests are rejected"
              description: Free space is below ottla.disk.reserve.bytes. Consumers are not affected. Producers can continue once there is enough space.
              runbook: docs/troubleshooting.md#disk-full
  - name: a group without members has no slow members
    interval: 1m
    input_series:
      - series: 'kafka_consumergroup_lag_sum{job="ottla", instance="a", consumergroup="empty", topic="t"}'
        values: 2000+100x60
      - series: 'kafka_consumergroup_members{job="ottla", instance="a", consumergroup="empty"}'
        values: 0x60
      - series: 'kafka_consumergroup_lag_sum{job="ottla", instance="a", consumergroup="slow", topic="t"}'
        values: 2000+100x60
      - series: 'kafka_consumergroup_members{job="ottla", instance="a", consumergroup="slow"}'
        values: 1x60
      - series: 'ottla_problems{job="ottla", instance="a", kind="group_deserted", severity="warning", subject=""}'
        values: 2x60
      - series: 'ottla_problems{job="ottla", instance="jobs", kind="group_deserted", severity="note", subject=""}'
        values: 5x60
    alert_rule_test:
      - eval_time: 60m
        alertname: OttlaConsumerLagGrows
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, consumergroup: slow, topic: t, severity: warning}
            exp_annotations:
              summary: The lag of group slow on topic t grows by 1.667 records per second
              description: Its members consume more slowly than producers write. Add members, or look for one that is stuck.
              runbook: docs/troubleshooting.md#consumer-lag-grows
      - eval_time: 60m
        alertname: OttlaConsumerGroupEmptyWithLag
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, severity: warning}
            exp_annotations:
              summary: 2 groups on a have lost their consumers, and have lag
              description: "`ottla cluster status` names them. Start their consumers, or delete the groups that are no longer needed."
              runbook: docs/troubleshooting.md#consumer-lag-grows
  - name: one broker is behind with its copies, and another has lost its store
    interval: 1m
    input_series:
      - series: 'kafka_server_brokertopicmetrics_remotecopylagbytes{job="ottla", instance="behind"}'
        values: 1000x60
      - series: 'kafka_server_brokertopicmetrics_remotecopybytes_total{job="ottla", instance="behind"}'
        values: 0+1000x60
      - series: 'kafka_server_brokertopicmetrics_remotecopylagbytes{job="ottla", instance="lost"}'
        values: 1000x60
      - series: 'kafka_server_brokertopicmetrics_remotecopybytes_total{job="ottla", instance="lost"}'
        values: 5000x60
      - series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{job="ottla", instance="lost"}'
        values: 0+10x60
      - series: 'ottla_remote_failing_partitions{job="ottla", instance="behind"}'
        values: 1x10 0x50
      - series: 'ottla_remote_failing_partitions{job="ottla", instance="lost"}'
        values: 2x60
    alert_rule_test:
      - eval_time: 30m
        alertname: OttlaRemoteTierFails
        exp_alerts:
          - exp_labels: {job: ottla, instance: lost, severity: warning}
            exp_annotations:
              summary: Tiered storage keeps failing for 2 partitions of lost
              description: Their segments or objects are not removed. Its status page has the reason.
              runbook: docs/troubleshooting.md#tiered-storage-errors
      - eval_time: 30m
        alertname: OttlaRemoteCopyStalls
        exp_alerts:
          - exp_labels: {job: ottla, instance: lost, severity: warning}
            exp_annotations:
              summary: lost copies no segments to the remote tier
              description: They stay on its disk, which can fill. Its status page has the reason.
              runbook: docs/troubleshooting.md#tiered-storage-errors
      - eval_time: 30m
        alertname: OttlaRemoteReadsFail
        exp_alerts:
          - exp_labels: {job: ottla, instance: lost, severity: warning}
            exp_annotations:
              summary: lost cannot read from the remote tier
              description: Consumers of old records wait. Its status page has the reason.
              runbook: docs/troubleshooting.md#tiered-storage-errors
  - name: the lag of one group is unknown for a moment, and that of another for good
    interval: 1m
    input_series:
      - series: 'kafka_consumergroup_lag_sum{job="ottla", instance="a", consumergroup="brief", topic="t"}'
        values: 7x20 stale 7x20
      - series: 'ottla_consumergroup_lag_unknown_partitions{job="ottla", instance="a", consumergroup="brief", topic="t"}'
        values: 0x20 1 0x20
      - series: 'kafka_consumergroup_members{job="ottla", instance="a", consumergroup="brief"}'
        values: 0x42
      - series: 'ottla_consumergroup_lag_unknown_partitions{job="ottla", instance="b", consumergroup="lasting", topic="t"}'
        values: 2x42
    alert_rule_test:
      - eval_time: 21m
        alertname: OttlaConsumerLagUnknown
        exp_alerts:
          - exp_labels: {job: ottla, instance: b, severity: warning}
            exp_annotations:
              summary: b does not know the lag of 1 groups
              description: Their partitions have no leader, or it does not answer this broker. The other alerts for lag miss these topics.
              runbook: docs/troubleshooting.md#consumer-lag-grows
  - name: the disk of one broker fills and its threads are busy, and another broker is well
    interval: 1m
    input_series:
      - series: 'ottla_log_dir_free_bytes{job="ottla", instance="busy", path="/data"}'
        values: 1000-1x60
      - series: 'ottla_log_dir_free_bytes{job="ottla", instance="well", path="/data"}'
        values: 2000-1x60
      - series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="ottla", instance="busy"}'
        values: 0.1x60
      - series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="ottla", instance="well"}'
        values: 0.5x60
      - series: 'ottla_build_info{job="ottla", instance="busy"}'
        values: 1x60
      - series: 'ottla_build_info{job="ottla", instance="well"}'
        values: 1x60
    alert_rule_test:
      - eval_time: 60m
        alertname: OttlaDiskFillsInADay
        exp_alerts:
          - exp_labels: {job: ottla, instance: busy, path: /data, severity: warning}
            exp_annotations:
              summary: /data on busy will be full within a day
              description: Based on its growth in the last six hours.
              runbook: docs/troubleshooting.md#disk-full
      - eval_time: 60m
        alertname: OttlaWorkersSaturated
        exp_alerts:
          - exp_labels: {job: ottla, instance: busy, severity: warning}
            exp_annotations:
              summary: Request threads on busy are idle only 10% of the time
              description: Latency will increase with more load. Add CPUs or move partitions.
              runbook: docs/troubleshooting.md#high-latency
  - name: the mirrors of one source fall behind and stop, and another source is away for three minutes
    interval: 1m
    input_series:
      - series: 'ottla_mirror_partitions{job="ottla", instance="a", source="old", state="stopped"}'
        values: 0x5 2x5
      - series: 'ottla_mirror_partitions{job="ottla", instance="a", source="brief", state="stopped"}'
        values: 0x10
      - series: 'ottla_mirror_partitions{job="ottla", instance="a", source="brief", state="waiting"}'
        values: 0x7 4x2
      - series: 'ottla_mirror_lag_seconds{job="ottla", instance="a", source="old", topic="t"}'
        values: 0+60x10
      - series: 'ottla_mirror_lag_seconds{job="ottla", instance="a", source="old", topic="u"}'
        values: 0 0+60x9
      - series: 'ottla_mirror_lag_seconds{job="ottla", instance="a", source="brief", topic="v"}'
        values: 0x7 60+60x2
      - series: 'ottla_mirror_sync_failing{job="ottla", instance="a", source="old"}'
        values: 0 1x9
      - series: 'ottla_mirror_sync_failing{job="ottla", instance="a", source="brief"}'
        values: 0x7 1x2
    alert_rule_test:
      - eval_time: 5m
        alertname: OttlaMirrorStopped
        exp_alerts: []
      - eval_time: 10m
        alertname: OttlaMirrorStopped
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, source: old, state: stopped, severity: critical}
            exp_annotations:
              summary: 2 partitions on a have stopped mirroring old
              description: They could no longer be exact copies, and keep their records. `ottla mirror status` has the reason.
              runbook: docs/troubleshooting.md#a-mirror-is-waiting-or-stopped
      - eval_time: 5m
        alertname: OttlaMirrorBehind
        exp_alerts: []
      - eval_time: 10m
        alertname: OttlaMirrorBehind
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, source: old, severity: warning}
            exp_annotations:
              summary: A mirror of old on a is 10m 0s behind
              description: The mirror waits, has stopped, or copies too slowly. `ottla mirror status` says which.
              runbook: docs/troubleshooting.md#a-mirror-is-waiting-or-stopped
      - eval_time: 5m
        alertname: OttlaMirrorSyncFailing
        exp_alerts: []
      - eval_time: 10m
        alertname: OttlaMirrorSyncFailing
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, source: old, severity: warning}
            exp_annotations:
              summary: a cannot copy topics, configs or group offsets from old
              description: New partitions are missing here, and groups would read records again after a forced promotion. The broker's log has the reason.
              runbook: docs/troubleshooting.md#a-mirror-is-waiting-or-stopped
  - name: slow and hung disks
    interval: 1m
    input_series:
      - series: 'ottla_problems{job="ottla", instance="a", kind="disk_slow", severity="problem", subject="/data"}'
        values: 0 1x9
      - series: 'ottla_problems{job="ottla", instance="b", kind="disk_hung", severity="problem", subject="/data"}'
        values: 0 1x9
    alert_rule_test:
      - eval_time: 1m
        alertname: OttlaDiskSlow
        exp_alerts: []
      - eval_time: 5m
        alertname: OttlaDiskSlow
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, path: /data, severity: warning}
            exp_annotations:
              summary: The disk of /data on a is far slower than the others
              description: The broker stays out of the ISRs that can do without it. `ottla cluster status` has the times. Check the disk.
              runbook: docs/troubleshooting.md#hung-or-slow-disk
      - eval_time: 1m
        alertname: OttlaDiskHung
        exp_alerts:
          - exp_labels: {job: ottla, instance: b, path: /data, severity: critical}
            exp_annotations:
              summary: The disk of /data on b hangs
              description: The broker leaves its cluster until the disk answers, if other brokers can take over. Check the disk.
              runbook: docs/troubleshooting.md#hung-or-slow-disk
  - name: a wrong clock
    interval: 1m
    input_series:
      - series: 'ottla_problems{job="ottla", instance="a", kind="clock_wrong", severity="problem"}'
        values: 0 1x9
      - series: 'ottla_problems{job="ottla", instance="b", kind="clock_wrong", severity="problem"}'
        values: 0x10
    alert_rule_test:
      - eval_time: 1m
        alertname: OttlaClockWrong
        exp_alerts: []
      - eval_time: 5m
        alertname: OttlaClockWrong
        exp_alerts:
          - exp_labels: {job: ottla, instance: a, severity: warning}
            exp_annotations:
              summary: The clock of a is wrong
              description: Most other brokers disagree with it by ottla_clock_error_seconds. Check its time synchronisation.
              runbook: docs/troubleshooting.md#clock-skew
  - name: the certificates of two nodes expire, which is one alert, and one connection has failed
    interval: 1m
    input_series:
      - series: 'ottla_cluster_info{job="ottla", instance="a", cluster_id="A", node_id="1"}'
        values: 1x30
      - series: 'ottla_cluster_info{job="ottla", instance="b", cluster_id="A", node_id="2"}'
        values: 1x30
      - series: 'ottla_problems{job="ottla", instance="a", kind="certificate_expiring", severity="warning", subject="SSL"}'
        values: 1x30
      - series: 'ottla_problems{job="ottla", instance="b", kind="certificate_expiring", severity="warning", subject="SSL"}'
        values: 1x30
      - series: 'ottla_problems{job="ottla", instance="b", kind="connections_refused", severity="warning"}'
        values: 0x9 1x10 0x10
    alert_rule_test:
      - eval_time: 20m
        alertname: OttlaWarning
        exp_alerts:
          - exp_labels: {job: ottla, cluster_id: A, kind: certificate_expiring, subject: SSL, severity: warning}
            exp_annotations:
              summary: Cluster A has the warning certificate_expiring (SSL)
              description: 2 of its nodes report it. `ottla cluster status` and the status page have the details and the next step.
              runbook: docs/troubleshooting.md#ottlaproblem-or-ottlawarning-fires
