# Each rule is quiet until its `for` has passed, then fires for the bad series and not for the good ones.
rule_files: [pgquorum-rules.yml]
evaluation_interval: 30s

tests:
  - name: InstanceDown
    interval: 1m
    input_series:
      - {series: 'up{job="pgquorum",instance="n1"}', values: 0+0x4}
      - {series: 'up{job="pgquorum",instance="n2"}', values: 1+0x4}
      - {series: 'up{job="other",instance="n3"}', values: 0+0x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: InstanceDown, exp_alerts: []}
      - eval_time: 1m
        alertname: InstanceDown
        exp_alerts:
          - exp_labels: {severity: critical, job: pgquorum, instance: n1}
            exp_annotations:
              summary: "pgquorum instance n1 is down"
              description: "It has not answered a scrape for more than 1 minute."

  - name: ConsensusWorkerDown
    interval: 1m
    input_series:
      - {series: 'pgquorum_consensus_worker_up{cluster="a",instance="n1"}', values: 0+0x4}
      - {series: 'pgquorum_consensus_worker_up{cluster="a",instance="n2"}', values: 1+0x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: ConsensusWorkerDown, exp_alerts: []}
      - eval_time: 1m
        alertname: ConsensusWorkerDown
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1}
            exp_annotations:
              summary: "The consensus worker of n1 does not run"
              description: "The node cannot vote, commit or take over. See its server log."

  - name: QuorumLost
    interval: 1m
    input_series:
      - {series: 'pgquorum_cluster_quorum_members{cluster="a",instance="n1"}', values: 2+0x4}
      - {series: 'pgquorum_cluster_quorum_required{cluster="a",instance="n1"}', values: 3+0x4}
      - {series: 'pgquorum_cluster_quorum_members{cluster="b",instance="n9"}', values: 1+0x4}
      - {series: 'pgquorum_cluster_quorum_required{cluster="b",instance="n9"}', values: 1+0x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: QuorumLost, exp_alerts: []}
      - eval_time: 1m
        alertname: QuorumLost
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1}
            exp_annotations:
              summary: "n1 has lost the quorum of cluster a"
              description: "Only 2 quorum members are available."

  - name: NoMaster
    interval: 1m
    input_series:
      - {series: 'pgquorum_ha_is_master{cluster="a",instance="n1"}', values: 0+0x4}
      - {series: 'pgquorum_ha_is_master{cluster="a",instance="n2"}', values: 0+0x4}
      - {series: 'pgquorum_ha_is_master{cluster="b",instance="n9"}', values: 1+0x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: NoMaster, exp_alerts: []}
      - eval_time: 1m
        alertname: NoMaster
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations:
              summary: "Cluster a has no primary"
              description: "No node may commit. Writes are blocked."

  - name: SplitBrain
    interval: 1m
    input_series:
      - {series: 'pgquorum_ha_is_master{cluster="a",instance="n1"}', values: 1+0x4}
      - {series: 'pgquorum_ha_is_master{cluster="a",instance="n2"}', values: 1+0x4}
      - {series: 'pgquorum_ha_is_master{cluster="b",instance="n9"}', values: 1+0x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: SplitBrain, exp_alerts: []}
      - eval_time: 1m
        alertname: SplitBrain
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations:
              summary: "Cluster a has several primaries"
              description: "2 nodes claim to be the primary. If they belong to different clusters of one name, give each its own cluster label."

  - name: FenceFailed
    interval: 1m
    input_series:
      - {series: 'pgquorum_member_fence_failed{cluster="a",instance="n1",member="m1"}', values: 1+0x3}
      - {series: 'pgquorum_member_fence_failed{cluster="a",instance="n1",member="m2"}', values: 0+0x3}
    alert_rule_test:
      - eval_time: 0m
        alertname: FenceFailed
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, member: m1}
            exp_annotations:
              summary: "m1 could not be fenced"
              description: "See system.fences in cluster a."

  - name: ReplicationLagHigh
    interval: 1m
    input_series:
      - {series: 'pgquorum_replication_lag_seconds{cluster="a",instance="n1"}', values: 301+0x8}
      - {series: 'pgquorum_replication_apply_delay_seconds{cluster="a",instance="n1"}', values: 0+0x8}
      - {series: 'pgquorum_replication_lag_seconds{cluster="a",instance="n2"}', values: 3700+0x8}
      - {series: 'pgquorum_replication_apply_delay_seconds{cluster="a",instance="n2"}', values: 3600+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: ReplicationLagHigh, exp_alerts: []}
      - eval_time: 5m
        alertname: ReplicationLagHigh
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "High replication lag on n1"
              description: "Replication lag is 301 seconds."

  - name: HighReplicationLag
    interval: 1m
    input_series:
      - {series: 'pgquorum_replication_lag_seconds{cluster="a",instance="n1"}', values: 6+0x5}
      - {series: 'pgquorum_replication_apply_delay_seconds{cluster="a",instance="n1"}', values: 0+0x5}
      - {series: 'pgquorum_replication_lag_seconds{cluster="a",instance="n2"}', values: 5+0x5}
      - {series: 'pgquorum_replication_apply_delay_seconds{cluster="a",instance="n2"}', values: 0+0x5}
    alert_rule_test:
      - {eval_time: 90s, alertname: HighReplicationLag, exp_alerts: []}
      - eval_time: 2m
        alertname: HighReplicationLag
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "n1 is behind the primary"
              description: "Replication lag is 6 seconds."

  - name: SlowHeartbeat
    interval: 1m
    input_series:
      - {series: 'pgquorum_ha_heartbeat_duration_seconds{cluster="a",instance="n1",peer="m2"}', values: 0.2+0x5}
      - {series: 'pgquorum_ha_heartbeat_duration_seconds{cluster="a",instance="n1",peer="m3"}', values: 0.001+0x5}
    alert_rule_test:
      - {eval_time: 90s, alertname: SlowHeartbeat, exp_alerts: []}
      - eval_time: 2m
        alertname: SlowHeartbeat
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1, peer: m2}
            exp_annotations:
              summary: "Round trips from n1 to m2 are slow"
              description: "A round trip takes 0.2 seconds. Elections begin when it nears the election timeout."

  - name: HeartbeatFailures
    interval: 1m
    input_series:
      - {series: 'pgquorum_ha_heartbeat_errors_total{cluster="a",instance="n1",peer="m2"}', values: 0+1x8}
      - {series: 'pgquorum_ha_heartbeat_errors_total{cluster="a",instance="n1",peer="m3"}', values: 7+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: HeartbeatFailures, exp_alerts: []}
      - eval_time: 7m
        alertname: HeartbeatFailures
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1, peer: m2}
            exp_annotations:
              summary: "Heartbeat failures on n1"
              description: "It keeps losing, or cannot make, its connection to m2."

  - name: ReplicaOffline
    interval: 1m
    input_series:
      - {series: 'pgquorum_ha_replicas_total{cluster="a",instance="n1"}', values: 1+0x8}
      - {series: 'pgquorum_ha_replicas_expected{cluster="a",instance="n1"}', values: 2+0x8}
      - {series: 'pgquorum_ha_replicas_total{cluster="b",instance="n9"}', values: 1+0x8}
      - {series: 'pgquorum_ha_replicas_expected{cluster="b",instance="n9"}', values: 1+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: ReplicaOffline, exp_alerts: []}
      - eval_time: 5m
        alertname: ReplicaOffline
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a}
            exp_annotations:
              summary: "A replica of cluster a is offline"
              description: "Only 1 replicas follow the primary."

  - name: NodeUnhealthy
    interval: 1m
    input_series:
      - {series: 'pgquorum_member_status{cluster="a",instance="n1",member="m1",status="degraded"}', values: 1+0x8}
      - {series: 'pgquorum_member_status{cluster="a",instance="n1",member="m2",status="drained"}', values: 1+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: NodeUnhealthy, exp_alerts: []}
      - eval_time: 5m
        alertname: NodeUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, member: m1}
            exp_annotations:
              summary: "m1 of cluster a is not healthy"
              description: "system.cluster_health gives the reason."

  - name: Failover
    interval: 1m
    input_series:
      - {series: 'pgquorum_ha_state_transitions_total{cluster="a",instance="n1",from_state="standby",to_state="primary"}', values: 0 1 1 1}
      - {series: 'pgquorum_ha_state_transitions_total{cluster="a",instance="n2"}', values: 1+0x3}
    alert_rule_test:
      - eval_time: 2m
        alertname: Failover
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1, from_state: standby, to_state: primary}
            exp_annotations:
              summary: "Failover in cluster a"
              description: "n1 went from standby to primary."

  - name: FrequentElections
    interval: 1m
    input_series:
      - {series: 'pgquorum_raft_leader_changes_total{cluster="a",instance="n1"}', values: 1+5x3}
      - {series: 'pgquorum_raft_leader_changes_total{cluster="a",instance="n2"}', values: 9+0x3}
    alert_rule_test:
      - eval_time: 2m
        alertname: FrequentElections
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "n1 has seen many Raft leaders in an hour"
              description: "Look at system.network_latency and at the load of the leader in system.node_stats."

  - name: FailoverPaused
    interval: 1m
    input_series:
      - {series: 'pgquorum_cluster_failover_paused{cluster="a",instance="n1"}', values: 1+0x63}
      - {series: 'pgquorum_cluster_failover_paused{cluster="b",instance="n9"}', values: 0+0x63}
    alert_rule_test:
      - {eval_time: 3570s, alertname: FailoverPaused, exp_alerts: []}
      - eval_time: 60m
        alertname: FailoverPaused
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a}
            exp_annotations:
              summary: "Automatic failover is off in cluster a"
              description: "No standby takes over if the primary fails."

  - name: LowHealth
    interval: 1m
    input_series:
      - {series: 'pgquorum_node_health_score{cluster="a",instance="n1"}', values: 69+0x8}
      - {series: 'pgquorum_node_health_score{cluster="a",instance="n2"}', values: 70+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: LowHealth, exp_alerts: []}
      - eval_time: 5m
        alertname: LowHealth
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "n1 has a low health score"
              description: "The score is 69. system.node_stats shows its parts."

  - name: MemoryBoundNear
    interval: 1m
    input_series:
      - {series: 'pgquorum_memory_bound_ratio{cluster="a",instance="n1",component="records"}', values: 0.8+0x4}
      - {series: 'pgquorum_memory_bound_ratio{cluster="a",instance="n1",component="host"}', values: 0.79+0x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: MemoryBoundNear, exp_alerts: []}
      - eval_time: 1m
        alertname: MemoryBoundNear
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1, component: records}
            exp_annotations:
              summary: "records on n1 is near its bound"
              description: "system.memory_usage says what happens at the bound."

  - name: DiskFilling
    interval: 1m
    input_series:
      - {series: 'pgquorum_node_disk_used_bytes{cluster="a",instance="n1"}', values: 81+0x8}
      - {series: 'pgquorum_node_disk_size_bytes{cluster="a",instance="n1"}', values: 100+0x8}
      - {series: 'pgquorum_node_disk_used_bytes{cluster="a",instance="n2"}', values: 80+0x8}
      - {series: 'pgquorum_node_disk_size_bytes{cluster="a",instance="n2"}', values: 100+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: DiskFilling, exp_alerts: []}
      - eval_time: 5m
        alertname: DiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "A disk of n1 is more than 80 % full"
              description: "The server stops when it cannot write its WAL."

  - name: ConnectionsNearLimit
    interval: 1m
    input_series:
      - {series: 'pgquorum_node_connections{cluster="a",instance="n1"}', values: 81+0x8}
      - {series: 'pgquorum_node_max_connections{cluster="a",instance="n1"}', values: 100+0x8}
      - {series: 'pgquorum_node_connections{cluster="a",instance="n2"}', values: 80+0x8}
      - {series: 'pgquorum_node_max_connections{cluster="a",instance="n2"}', values: 100+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: ConnectionsNearLimit, exp_alerts: []}
      - eval_time: 5m
        alertname: ConnectionsNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "n1 uses more than 80 % of max_connections"
              description: "New clients are refused at the limit."

  - name: ShardGroupUnavailable
    interval: 1m
    input_series:
      - {series: 'pgquorum_sharding_unavailable_groups{cluster="a",instance="n1"}', values: 1+0x3}
      - {series: 'pgquorum_sharding_unavailable_groups{cluster="b",instance="n9"}', values: 0+0x3}
    alert_rule_test:
      - {eval_time: 30s, alertname: ShardGroupUnavailable, exp_alerts: []}
      - eval_time: 1m
        alertname: ShardGroupUnavailable
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations:
              summary: "Cluster a cannot reach a shard group"
              description: "system.shard_groups names it."

  - name: TransactionUndecided
    interval: 1m
    input_series:
      - {series: 'pgquorum_sharding_undecided_transactions{cluster="a",instance="n1"}', values: 1+0x3}
      - {series: 'pgquorum_sharding_undecided_transactions{cluster="b",instance="n9"}', values: 0+0x3}
    alert_rule_test:
      - {eval_time: 30s, alertname: TransactionUndecided, exp_alerts: []}
      - eval_time: 1m
        alertname: TransactionUndecided
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations:
              summary: "Cluster a has an undecided distributed transaction"
              description: "It holds locks until system.resolve_transaction() is called."

  - name: ChunkMoveFailed
    interval: 1m
    input_series:
      - {series: 'pgquorum_sharding_failed_moves{cluster="a",instance="n1"}', values: 1+0x3}
      - {series: 'pgquorum_sharding_failed_moves{cluster="b",instance="n9"}', values: 0+0x3}
    alert_rule_test:
      - {eval_time: 30s, alertname: ChunkMoveFailed, exp_alerts: []}
      - eval_time: 1m
        alertname: ChunkMoveFailed
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a}
            exp_annotations:
              summary: "Cluster a could not move a chunk"
              description: "system.rebalancing_status gives the reason."

  - name: ArchiveFailing
    interval: 1m
    input_series:
      - {series: 'pgquorum_archive_working{cluster="a",instance="n1"}', values: 0+0x8}
      - {series: 'pgquorum_archive_working{cluster="b",instance="n9"}', values: 1+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: ArchiveFailing, exp_alerts: []}
      - eval_time: 5m
        alertname: ArchiveFailing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations:
              summary: "Cluster a does not archive its WAL"
              description: "system.wal_archive gives the reason."

  - name: ArchiveGap
    interval: 1m
    input_series:
      - {series: 'pgquorum_archive_gaps{cluster="a",instance="n1"}', values: 1+0x3}
      - {series: 'pgquorum_archive_gaps{cluster="b",instance="n9"}', values: 0+0x3}
    alert_rule_test:
      - eval_time: 0m
        alertname: ArchiveGap
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations:
              summary: "The WAL archive of cluster a has a gap"
              description: "Take a new base backup; see system.wal_archive_gaps."

  - name: RegionBehind
    interval: 1m
    input_series:
      - {series: 'pgquorum_regions_lag_seconds{cluster="a",instance="n1"}', values: 6+0x3}
      - {series: 'pgquorum_regions_lag_seconds{cluster="b",instance="n9"}', values: 4+0x3}
    alert_rule_test:
      - eval_time: 1m
        alertname: RegionBehind
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a}
            exp_annotations:
              summary: "A region of cluster a lags or fails"
              description: "system.regions gives the reason."

  - name: BackupFailing
    interval: 1m
    input_series:
      - {series: 'pgquorum_backup_working{cluster="a",instance="n1"}', values: 0+0x8}
      - {series: 'pgquorum_backup_working{cluster="b",instance="n9"}', values: 1+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: BackupFailing, exp_alerts: []}
      - eval_time: 5m
        alertname: BackupFailing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations:
              summary: "The backups of cluster a fail"
              description: "system.backup_status gives the reason."

  - name: NotificationsFailing
    interval: 1m
    input_series:
      - {series: 'pgquorum_alert_notifications_total{cluster="a",instance="n1",outcome="dropped"}', values: 0+1x3}
      - {series: 'pgquorum_alert_notifications_total{cluster="a",instance="n1",outcome="sent"}', values: 0+1x3}
    alert_rule_test:
      - eval_time: 2m
        alertname: NotificationsFailing
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1, outcome: dropped}
            exp_annotations:
              summary: "n1 has dropped notifications of alerts"
              description: "Its server log gives the reason."

  - name: RouterDown
    interval: 1m
    input_series:
      - {series: 'pgquorum_router_up{cluster="a",instance="n1"}', values: 0+0x8}
      - {series: 'pgquorum_router_up{cluster="a",instance="n2"}', values: 1+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: RouterDown, exp_alerts: []}
      - eval_time: 5m
        alertname: RouterDown
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "The router of n1 does not listen"
              description: "Unless the node is drained, its server log says why."

  - name: RouterQueueTimeouts
    interval: 1m
    input_series:
      - {series: 'pgquorum_router_queue_timeouts_total{cluster="a",instance="n1"}', values: 3+0x5 4+0x5}
    alert_rule_test:
      - {eval_time: 5m, alertname: RouterQueueTimeouts, exp_alerts: []}
      - eval_time: 7m
        alertname: RouterQueueTimeouts
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "Clients of the router of n1 got no server connection in time"
              description: "See system.router_pools on that node."

  - name: FusionStorageClosed
    interval: 1m
    input_series:
      - {series: 'pgquorum_fusion_storage_open{cluster="a",instance="n1"}', values: 0+0x8}
      - {series: 'pgquorum_fusion_storage_open{cluster="a",instance="n2"}', values: 1+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: FusionStorageClosed, exp_alerts: []}
      - eval_time: 5m
        alertname: FusionStorageClosed
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1}
            exp_annotations:
              summary: "The fusion storage of n1 is not open"
              description: "system.fusion_storage gives the reason."

  - name: CacheFusionLatency
    interval: 1m
    input_series:
      - {series: 'pgquorum_cache_fusion_latency_ms{cluster="a",instance="n1"}', values: 11+0x8}
      - {series: 'pgquorum_cache_fusion_latency_ms{cluster="a",instance="n2"}', values: 10+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: CacheFusionLatency, exp_alerts: []}
      - eval_time: 5m
        alertname: CacheFusionLatency
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "n1 waits more than 10 ms for pages of other instances"
              description: "system.fusion_transfers shows which kind is slow."

  - name: FusionInstanceNotFenced
    interval: 1m
    input_series:
      - {series: 'pgquorum_cache_fusion_evicted_instances{cluster="a",instance="n1"}', values: 1+0x3}
      - {series: 'pgquorum_cache_fusion_evicted_instances{cluster="a",instance="n2"}', values: 0+0x3}
    alert_rule_test:
      - {eval_time: 30s, alertname: FusionInstanceNotFenced, exp_alerts: []}
      - eval_time: 1m
        alertname: FusionInstanceNotFenced
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1}
            exp_annotations:
              summary: "Commits of fusion tables on n1 wait for an evicted instance"
              description: "Stop the server that system.fusion_members names."

  - name: FusionRecoveryOverdue
    interval: 1m
    input_series:
      - {series: 'pgquorum_cache_fusion_recovery_overdue{cluster="a",instance="n1"}', values: 1+0x3}
      - {series: 'pgquorum_cache_fusion_recovery_overdue{cluster="a",instance="n2"}', values: 0+0x3}
    alert_rule_test:
      - {eval_time: 30s, alertname: FusionRecoveryOverdue, exp_alerts: []}
      - eval_time: 1m
        alertname: FusionRecoveryOverdue
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1}
            exp_annotations:
              summary: "n1 still waits for the recovery of a dead instance"
              description: "The log of the first member in system.fusion_members gives the reason."

  - name: SiteDisconnected
    interval: 1m
    input_series:
      - {series: 'pgquorum_multimaster_peer_sending{cluster="a",instance="n1",site="2"}', values: 0+0x8}
      - {series: 'pgquorum_multimaster_peer_sending{cluster="a",instance="n1",site="3"}', values: 1+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: SiteDisconnected, exp_alerts: []}
      - eval_time: 5m
        alertname: SiteDisconnected
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1, site: "2"}
            exp_annotations:
              summary: "n1 does not exchange changes with site 2"
              description: "system.replication_alerts gives the reason."

  - name: SiteParked
    interval: 1m
    input_series:
      - {series: 'pgquorum_multimaster_peer_parked{cluster="a",instance="n1",site="2"}', values: 1+0x3}
      - {series: 'pgquorum_multimaster_peer_parked{cluster="a",instance="n1",site="3"}', values: 0+0x3}
    alert_rule_test:
      - eval_time: 0m
        alertname: SiteParked
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1, site: "2"}
            exp_annotations:
              summary: "n1 no longer keeps changes for site 2"
              description: "That site must take the rows anew with system.resume_replication_site()."

  - name: SiteLagHigh
    interval: 1m
    input_series:
      - {series: 'pgquorum_multimaster_peer_lag_seconds{cluster="a",instance="n1",site="2"}', values: 6+0x8}
      - {series: 'pgquorum_multimaster_peer_lag_seconds{cluster="a",instance="n1",site="3"}', values: 5+0x8}
    alert_rule_test:
      - {eval_time: 270s, alertname: SiteLagHigh, exp_alerts: []}
      - eval_time: 5m
        alertname: SiteLagHigh
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1, site: "2"}
            exp_annotations:
              summary: "Site 2 is behind n1"
              description: "It applies changes 6 seconds after their commit."

  - name: DeadLetters
    interval: 1m
    input_series:
      - {series: 'pgquorum_multimaster_peer_dead_letters{cluster="a",instance="n1",site="2"}', values: 3+0x3}
      - {series: 'pgquorum_multimaster_peer_dead_letters{cluster="a",instance="n1",site="3"}', values: 0+0x3}
    alert_rule_test:
      - eval_time: 0m
        alertname: DeadLetters
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1, site: "2"}
            exp_annotations:
              summary: "n1 could not apply rows of site 2"
              description: "3 rows are in system.replication_dead_letters."

  - name: SiteMetricsStale
    interval: 1m
    input_series:
      - {series: 'pgquorum_multimaster_stats_age_seconds{cluster="a",instance="n1"}', values: 301+0x4}
      - {series: 'pgquorum_multimaster_stats_age_seconds{cluster="a",instance="n2"}', values: 60+0x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: SiteMetricsStale, exp_alerts: []}
      - eval_time: 1m
        alertname: SiteMetricsStale
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n1}
            exp_annotations:
              summary: "The multi-master metrics of n1 are old"
              description: "Its replication manager is blocked or does not run."
