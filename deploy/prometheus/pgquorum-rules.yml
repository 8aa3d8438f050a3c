# Alert rules for pgquorum. Test a change with: promtool test rules rules-test.yml
groups:
  - name: pgquorum_ha
    interval: 30s
    rules:
      - alert: InstanceDown
        expr: up{job="pgquorum"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "pgquorum instance {{ $labels.instance }} is down"
          description: "It has not answered a scrape for more than 1 minute."

      - alert: ConsensusWorkerDown
        expr: pgquorum_consensus_worker_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The consensus worker of {{ $labels.instance }} does not run"
          description: "The node cannot vote, commit or take over. See its server log."

      # A fixed "< 2" would be right for three voters only.
      - alert: QuorumLost
        expr: pgquorum_cluster_quorum_members < pgquorum_cluster_quorum_required
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost the quorum of cluster {{ $labels.cluster }}"
          description: "Only {{ $value }} quorum members are available."

      - alert: NoMaster
        expr: sum by (cluster) (pgquorum_ha_is_master) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no primary"
          description: "No node may commit. Writes are blocked."

      - alert: SplitBrain
        expr: sum by (cluster) (pgquorum_ha_is_master) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has several primaries"
          description: "{{ $value }} nodes claim to be the primary. If they belong to different clusters of one name, give each its own cluster label."

      - alert: FenceFailed
        expr: max by (cluster, member) (pgquorum_member_fence_failed) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} could not be fenced"
          description: "See system.fences in cluster {{ $labels.cluster }}."

      - alert: ReplicationLagHigh
        expr: pgquorum_replication_lag_seconds - pgquorum_replication_apply_delay_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "High replication lag on {{ $labels.instance }}"
          description: "Replication lag is {{ $value }} seconds."

      # For standbys that serve reads. The duration of a heartbeat says nothing about lag; see SlowHeartbeat.
      - alert: HighReplicationLag
        expr: pgquorum_replication_lag_seconds - pgquorum_replication_apply_delay_seconds > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind the primary"
          description: "Replication lag is {{ $value }} seconds."

      - alert: SlowHeartbeat
        expr: pgquorum_ha_heartbeat_duration_seconds > 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Round trips from {{ $labels.instance }} to {{ $labels.peer }} are slow"
          description: "A round trip takes {{ $value }} seconds. Elections begin when it nears the election timeout."

      - alert: HeartbeatFailures
        expr: rate(pgquorum_ha_heartbeat_errors_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Heartbeat failures on {{ $labels.instance }}"
          description: "It keeps losing, or cannot make, its connection to {{ $labels.peer }}."

      - alert: ReplicaOffline
        expr: max by (cluster) (pgquorum_ha_replicas_total) < max by (cluster) (pgquorum_ha_replicas_expected)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A replica of cluster {{ $labels.cluster }} is offline"
          description: "Only {{ $value }} replicas follow the primary."

      - alert: NodeUnhealthy
        expr: count by (cluster, member) (pgquorum_member_status{status=~"degraded|failed|unknown"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of cluster {{ $labels.cluster }} is not healthy"
          description: "system.cluster_health gives the reason."

      - alert: Failover
        expr: increase(pgquorum_ha_state_transitions_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Failover in cluster {{ $labels.cluster }}"
          description: "{{ $labels.instance }} went from {{ $labels.from_state }} to {{ $labels.to_state }}."

      - alert: FrequentElections
        expr: increase(pgquorum_raft_leader_changes_total[1h]) > 3.5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen many Raft leaders in an hour"
          description: "Look at system.network_latency and at the load of the leader in system.node_stats."

      - alert: FailoverPaused
        expr: max by (cluster) (pgquorum_cluster_failover_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Automatic failover is off in cluster {{ $labels.cluster }}"
          description: "No standby takes over if the primary fails."

  - name: pgquorum_resources
    interval: 30s
    rules:
      - alert: LowHealth
        expr: pgquorum_node_health_score < 70
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a low health score"
          description: "The score is {{ $value }}. system.node_stats shows its parts."

      - alert: MemoryBoundNear
        expr: pgquorum_memory_bound_ratio >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.component }} on {{ $labels.instance }} is near its bound"
          description: "system.memory_usage says what happens at the bound."

      - alert: DiskFilling
        expr: pgquorum_node_disk_used_bytes / pgquorum_node_disk_size_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} is more than 80 % full"
          description: "The server stops when it cannot write its WAL."

      - alert: ConnectionsNearLimit
        expr: pgquorum_node_connections / pgquorum_node_max_connections > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of max_connections"
          description: "New clients are refused at the limit."

      - alert: ShardGroupUnavailable
        expr: max by (cluster) (pgquorum_sharding_unavailable_groups) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} cannot reach a shard group"
          description: "system.shard_groups names it."

      - alert: TransactionUndecided
        expr: max by (cluster) (pgquorum_sharding_undecided_transactions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has an undecided distributed transaction"
          description: "It holds locks until system.resolve_transaction() is called."

      - alert: ChunkMoveFailed
        expr: max by (cluster) (pgquorum_sharding_failed_moves) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} could not move a chunk"
          description: "system.rebalancing_status gives the reason."

      - alert: ArchiveFailing
        expr: max by (cluster) (pgquorum_archive_working) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} does not archive its WAL"
          description: "system.wal_archive gives the reason."

      - alert: ArchiveGap
        expr: max by (cluster) (pgquorum_archive_gaps) > 0
        labels: {severity: critical}
        annotations:
          summary: "The WAL archive of cluster {{ $labels.cluster }} has a gap"
          description: "Take a new base backup; see system.wal_archive_gaps."

      - alert: BackupFailing
        expr: min by (cluster) (pgquorum_backup_working) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The backups of cluster {{ $labels.cluster }} fail"
          description: "system.backup_status gives the reason."

      - alert: RegionBehind
        expr: max by (cluster) (pgquorum_regions_failing) > 0 or max by (cluster) (pgquorum_regions_lag_seconds) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A region of cluster {{ $labels.cluster }} lags or fails"
          description: "system.regions gives the reason."

      - alert: NotificationsFailing
        expr: increase(pgquorum_alert_notifications_total{outcome="dropped"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped notifications of alerts"
          description: "Its server log gives the reason."

      - alert: RouterDown
        expr: pgquorum_router_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The router of {{ $labels.instance }} does not listen"
          description: "Unless the node is drained, its server log says why."

      - alert: RouterQueueTimeouts
        expr: increase(pgquorum_router_queue_timeouts_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of the router of {{ $labels.instance }} got no server connection in time"
          description: "See system.router_pools on that node."

      - alert: FusionStorageClosed
        expr: pgquorum_fusion_storage_open == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The fusion storage of {{ $labels.instance }} is not open"
          description: "system.fusion_storage gives the reason."

      - alert: CacheFusionLatency
        expr: pgquorum_cache_fusion_latency_ms > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits more than 10 ms for pages of other instances"
          description: "system.fusion_transfers shows which kind is slow."

      - alert: FusionInstanceNotFenced
        expr: pgquorum_cache_fusion_evicted_instances > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Commits of fusion tables on {{ $labels.instance }} wait for an evicted instance"
          description: "Stop the server that system.fusion_members names."

      - alert: FusionRecoveryOverdue
        expr: pgquorum_cache_fusion_recovery_overdue == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} still waits for the recovery of a dead instance"
          description: "The log of the first member in system.fusion_members gives the reason."

  - name: pgquorum_multimaster
    interval: 30s
    rules:
      - alert: SiteDisconnected
        expr: pgquorum_multimaster_peer_receiving == 0 or pgquorum_multimaster_peer_sending == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not exchange changes with site {{ $labels.site }}"
          description: "system.replication_alerts gives the reason."

      - alert: SiteParked
        expr: pgquorum_multimaster_peer_parked == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} no longer keeps changes for site {{ $labels.site }}"
          description: "That site must take the rows anew with system.resume_replication_site()."

      - alert: SiteLagHigh
        expr: pgquorum_multimaster_peer_lag_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} is behind {{ $labels.instance }}"
          description: "It applies changes {{ $value }} seconds after their commit."

      - alert: DeadLetters
        expr: pgquorum_multimaster_peer_dead_letters > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} could not apply rows of site {{ $labels.site }}"
          description: "{{ $value }} rows are in system.replication_dead_letters."

      - alert: SiteMetricsStale
        expr: pgquorum_multimaster_stats_age_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The multi-master metrics of {{ $labels.instance }} are old"
          description: "Its replication manager is blocked or does not run."
