# Like rules.test.yml, for the alerts about processes and full stores.
rule_files: [rules.yml]
tests:
  - name: a stall with gaps and a drain without end, but no short stall or ordinary drain
    interval: 1m
    input_series:
      - { series: 'plexus_unready{job="a",reason="stalled"}', values: 0 1 0 1 1 0 1+0x10 }
      - { series: 'plexus_unready{job="b",reason="stalled"}', values: 0 1 0+0x15 }
      - { series: 'plexus_unready{instance="1",reason="draining"}', values: 1+0x6 0+0x10 }
      - { series: 'plexus_unready{instance="2",reason="draining"}', values: 0+0x5 1+0x6 0+0x5 }
      - { series: 'plexus_unready{instance="3",reason="draining"}', values: 1+0x15 }
      - { series: 'plexus_unready{reason="unregistered"}', values: 1+0x15 }
      - { series: plexus_monitor_up, values: 1+0x15 }
    promql_expr_test:
      - expr: &firing sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{ labels: '{alertname="PlexusHostStalled",job="a"}', value: 1 }]
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="PlexusHostStalled",job="a"}', value: 1 }
          - { labels: '{alertname="PlexusNotReady",instance="3",reason="draining"}', value: 1 }
          - { labels: '{alertname="PlexusNotReady",reason="unregistered"}', value: 1 }

  - name: targets that hang, never start or vanish, but none that is foreign, replaced or scaled to zero
    interval: 1m
    input_series:
      - { series: 'up{job="hangs"}', values: 1 1 0+0x10 }
      - { series: 'plexus_connected{job="hangs"}', values: 1 1 stale }
      - { series: 'up{mesh="m",job="broken"}', values: 0+0x12 }
      - { series: 'up{mesh="m",job="gateway"}', values: 1 1 stale }
      - { series: 'up{job="postgres"}', values: 1 0+0x12 }
      - { series: 'up{mesh="m",job="console",instance="1"}', values: 1 0 stale }
      - { series: 'up{mesh="m",job="console",instance="2"}', values: _ 0 1+0x10 }
      - { series: 'up{mesh="m",job="idle"}', values: 1 1 stale }
      - { series: 'plexus_inflight{mesh="m",job="idle"}', values: 0 0 stale }
      - { series: plexus_monitor_up, values: 1+0x15 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PlexusTargetDown",job="hangs"}', value: 1 }
          - { labels: '{alertname="PlexusTargetDown",mesh="m",job="broken"}', value: 1 }
          - { labels: '{alertname="PlexusTargetMissing",mesh="m",job="gateway"}', value: 1 }

  - name: a crash loop, but not one restart or a foreign process
    interval: 1m
    input_series:
      - { series: 'up{mesh="m",job="a"}', values: 1 0 1 0 1 0 1 0 }
      - {
          series: 'plexus_process_start_time_seconds{mesh="m",job="a"}',
          values: 1 _ 2 _ 3 _ 4 stale,
        }
      - { series: 'up{mesh="m",job="b"}', values: 1+0x7 }
      - { series: 'plexus_process_start_time_seconds{mesh="m",job="b"}', values: 1 2+0x6 }
      - { series: 'up{job="postgres"}', values: 1+0x7 }
      - { series: 'process_start_time_seconds{job="postgres"}', values: 1+1x7 }
      - { series: plexus_monitor_up, values: 1+0x7 }
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples: [{ labels: '{alertname="PlexusRestartsOften",mesh="m",job="a"}', value: 1 }]

  - name: a full store in one mesh, and no monitor in another
    interval: 1m
    input_series:
      - { series: 'plexus_writes_refused_total{mesh="a"}', values: 0 0 1+0x8 }
      - { series: 'plexus_store_used_ratio{mesh="a"}', values: 0.99+0x10 }
      - { series: 'plexus_monitor_up{mesh="a"}', values: 1+0x10 }
      - { series: 'plexus_writes_refused_total{mesh="b"}', values: 0+0x10 }
      - { series: 'plexus_connected{mesh="b"}', values: 1+0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="PlexusWritesRefused",mesh="a"}', value: 1 }
          - { labels: '{alertname="PlexusStoreFull",mesh="a"}', value: 1 }
          - { labels: '{alertname="PlexusMonitorDown",mesh="b"}', value: 1 }

  - name: a container that restarts, but not deploys whose containers get one address
    interval: 1m
    input_series:
      - { series: 'up{mesh="m",job="loops"}', values: 1 stale 1 stale 1 stale 1 1 }
      - series: 'plexus_process_start_time_seconds{mesh="m",job="loops",hostname="a"}'
        values: 1 stale 2 stale 3 stale 4 4
      - { series: 'up{mesh="m",job="new"}', values: 1+0x7 }
      - { series: 'process_start_time_seconds{mesh="m",job="new"}', values: 1 1 2 2 3 3 4 4 }
      - {
          series: 'plexus_process_start_time_seconds{mesh="m",job="new",hostname="a"}',
          values: 1 1 stale,
        }
      - {
          series: 'plexus_process_start_time_seconds{mesh="m",job="new",hostname="b"}',
          values: _ _ 2 2 stale,
        }
      - {
          series: 'plexus_process_start_time_seconds{mesh="m",job="new",hostname="c"}',
          values: _x4 3 3 stale,
        }
      - {
          series: 'plexus_process_start_time_seconds{mesh="m",job="new",hostname="d"}',
          values: _x6 4 4,
        }
      - { series: plexus_monitor_up, values: 1+0x7 }
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples:
          [{ labels: '{alertname="PlexusRestartsOften",mesh="m",job="loops"}', value: 1 }]

  - name: the first failure after a restart, however soon, but no old one after failed scrapes
    interval: 1m
    input_series:
      - { series: 'up{job="later"}', values: 1+0x70 }
      - {
          series: 'plexus_repeats_total{job="later",agent="later"}',
          values: 1+0x24 stale _x19 1+0x25,
        }
      - { series: 'up{job="soon"}', values: 1+0x70 }
      - { series: 'process_start_time_seconds{job="soon"}', values: 1+0x44 2+0x25 }
      - { series: 'plexus_repeats_total{job="soon",agent="soon"}', values: 1+0x70 }
      - { series: 'up{job="gap"}', values: 1+0x29 0+0x9 1+0x30 }
      - { series: 'process_start_time_seconds{job="gap"}', values: 1+0x29 stale _x9 1+0x30 }
      - { series: 'plexus_repeats_total{job="gap",agent="gap"}', values: 1+0x29 stale _x9 1+0x30 }
      - { series: plexus_monitor_up, values: 1+0x70 }
    promql_expr_test:
      - { expr: *firing, eval_time: 44m, exp_samples: [] }
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="PlexusWorkRepeated",agent="later"}', value: 1 }
          - { labels: '{alertname="PlexusWorkRepeated",agent="soon"}', value: 1 }
      - { expr: *firing, eval_time: 65m, exp_samples: [] }

  - name: a first failure for its whole window although a deploy ends its process, but no old one
    interval: 1m
    input_series:
      - { series: 'plexus_task_dead_letters_total{job="new",agent="new"}', values: _x30 1 stale }
      - { series: 'plexus_task_dead_letters_total{job="old",agent="old"}', values: 1+0x30 stale }
      - { series: 'up{job="old"}', values: 1+0x50 }
      - { series: 'process_start_time_seconds{job="old"}', values: 1+0x30 2+0x19 }
      - { series: plexus_monitor_up, values: 1+0x50 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="PlexusDeadLetters",agent="new"}', value: 1 }]
      - { expr: *firing, eval_time: 47m, exp_samples: [] }
