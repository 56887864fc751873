# Alert rules for swarmd clusters. Each alert names the command to run. `swarmctl doctor` shows the affected hosts and the fix.
groups:
  - name: swarmd
    rules:
      # Managers that restart without a leader do not know which others are missing, and report no problem then.
      - alert: SwarmdQuorumLost
        expr: >-
          max by (job) (swarmd_cluster_findings{code="quorum-lost"}) > 0
          or max by (job) (swarmd_raft_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The managers of {{ $labels.job }} have no quorum
          description: >-
            Nothing can be created, changed or removed. Running containers keep running.
            Run `swarmctl doctor` on a manager that is up.

      - alert: SwarmdManagerLocked
        expr: swarmd_membership{state="locked"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The manager on {{ $labels.instance }} is locked
          description: It restarted and is waiting for the unlock key. Run `swarmctl unlock` on that host.

      - alert: SwarmdBroken
        expr: max by (job, code) (swarmd_cluster_findings{severity="broken", code!="quorum-lost"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has a problem: {{ $labels.code }}"
          description: Part of the cluster is not working. Run `swarmctl doctor` on a manager.

      - alert: SwarmdAtRisk
        expr: max by (job, code) (swarmd_cluster_findings{severity="risk"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} is at risk: {{ $labels.code }}"
          description: Everything works, but the next failure may cause an outage. Run `swarmctl doctor` on a manager.

      - alert: SwarmdServiceShort
        expr: >-
          max by (job, service) (swarmd_service_containers_running)
          < max by (job, service) (swarmd_service_containers_wanted)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: service {{ $labels.service }} has fewer running tasks than desired"
          description: Run `swarmctl doctor` on a manager to see why the tasks are not running.

      - alert: SwarmdMemoryNearLimit
        expr: max by (job, service) (swarmd_task_memory_bytes / swarmd_task_memory_limit_bytes) > 0.9
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: a task of service {{ $labels.service }} uses over 90% of its memory limit"
          description: The kernel kills the task at its limit. Run `swarmctl service stats` on a manager.

      # Renewal is due with a third of the lifetime left. A fixed number of days would always fire for six-day certificates.
      - alert: SwarmdSiteCertificateExpiring
        expr: >-
          max by (job, host) (swarmd_site_certificate_expiry_timestamp_seconds) - time()
          < clamp_max(max by (job, host) (swarmd_site_certificate_expiry_timestamp_seconds
          - swarmd_site_certificate_issued_timestamp_seconds) / 6, 14 * 86400)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: the certificate of {{ $labels.host }} expires soon or has expired"
          description: Run `swarmctl certificate ls` on a manager to see why it was not renewed.

      # The minimum rate keeps a single error on an idle site from firing.
      - alert: SwarmdRouteErrors
        expr: >-
          sum by (job, route) (rate(swarmd_http_responses_total{route!="", status=~"5.."}[5m]))
          / sum by (job, route) (rate(swarmd_http_responses_total[5m])) > 0.05
          and sum by (job, route) (rate(swarmd_http_responses_total{status=~"5.."}[5m])) > 0.02
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: over 5% of the responses of {{ $labels.route }} are server errors"
          description: Run `swarmctl doctor` on a manager, and check the service's logs.

      - alert: SwarmdImagesMissing
        expr: swarmd_images_missing > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The manager on {{ $labels.instance }} lacks copies of images
          description: Run `swarmctl doctor` on a manager to see which images, and why.

      # A failed backup is repeated several times within this period.
      - alert: SwarmdBackupFailing
        expr: max by (job, volume) (swarmd_backup_failing) > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.job }}: {{ or $labels.volume "the state of the cluster" }} has no current backup'
          description: Run `swarmctl doctor` on a manager to see why.

      - alert: SwarmdSilent
        expr: up{job=~"swarmd.*"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: swarmd on {{ $labels.instance }} cannot be scraped
          description: >-
            Run `swarmctl node ls` on a manager. If the node is Down, start the host, or run `systemctl start swarmd` there.
            If it is Ready, check `metrics-addr` and the firewall there.
