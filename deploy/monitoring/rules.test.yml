# promtool test rules rules.test.yml. All series are synthetic; each check lists all alerts that fire.
rule_files: [rules.yml]
tests:
  - name: queues that are stuck, and not those that are busy or run one long task
    interval: 1m
    input_series:
      - { series: 'plexus_task_backlog{agent="slow"}', values: 50+0x70 }
      - { series: 'plexus_task_oldest_age_seconds{agent="slow"}', values: 900+0x70 }
      - { series: 'plexus_task_hosts{agent="slow"}', values: 1+0x70 }
      - { series: 'plexus_task_queue_paused{agent="slow"}', values: 0+0x70 }
      - { series: 'plexus_tasks_running{agent="slow"}', values: 4+0x70 }
      - { series: 'plexus_task_runnable{agent="slow"}', values: 50+0x70 }
      - { series: 'plexus_task_backlog{agent="long"}', values: 9+0x70 } # eight of them sleep
      - { series: 'plexus_task_runnable{agent="long"}', values: 1+0x70 }
      - { series: 'plexus_task_oldest_age_seconds{agent="long"}', values: 900+0x70 }
      - { series: 'plexus_task_hosts{agent="long"}', values: 1+0x70 }
      - { series: 'plexus_task_queue_paused{agent="long"}', values: 0+0x70 }
      - { series: 'plexus_tasks_running{agent="long"}', values: 1+0x70 }
      - { series: 'plexus_task_backlog{agent="busy"}', values: 900+0x70 }
      - { series: 'plexus_task_oldest_age_seconds{agent="busy"}', values: 20+0x70 }
      - { series: 'plexus_task_hosts{agent="busy"}', values: 1+0x70 }
      - { series: 'plexus_task_queue_paused{agent="busy"}', values: 0+0x70 }
      - { series: 'plexus_tasks_running{agent="busy"}', values: 4+0x70 }
      - { series: 'plexus_task_backlog{agent="gone"}', values: 3+0x70 }
      - { series: 'plexus_task_oldest_age_seconds{agent="gone"}', values: 900+0x70 }
      - { series: 'plexus_task_hosts{agent="gone"}', values: 0+0x70 }
      - { series: 'plexus_task_queue_paused{agent="gone"}', values: 0+0x70 }
      - { series: 'plexus_task_backlog{agent="held"}', values: 3+0x70 }
      - { series: 'plexus_task_oldest_age_seconds{agent="held"}', values: 900+0x70 }
      - { series: 'plexus_task_hosts{agent="held"}', values: 0+0x70 }
      - { series: 'plexus_task_queue_paused{agent="held"}', values: 1+0x70 }
      - { series: 'plexus_tasks_unrecorded{agent="slow"}', values: 0+0x30 1+0x40 }
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - expr: &firing sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="PlexusBacklogOld",agent="slow"}', value: 1 }
          - { labels: '{alertname="PlexusQueueWithoutHost",agent="gone"}', value: 1 }
          - { labels: '{alertname="PlexusQueuePaused",agent="held"}', value: 1 }
          - { labels: '{alertname="PlexusResultsRefused",agent="slow"}', value: 1 }
    alert_rule_test:
      - alertname: PlexusBacklogOld
        eval_time: 6m
        exp_alerts:
          - exp_labels: { agent: slow, severity: critical }
            exp_annotations:
              summary: Tasks of slow wait, and the oldest has been due for 15m 0s.
              action: "Run `plexus load slow`. If all slots are taken, start more instances, or cancel what hangs with `plexus task cancel`."
              runbook: docs/operating/troubleshooting.md#tasks-and-entities

  - name: errors that go on, and not callers' mistakes
    interval: 1m
    input_series:
      - { series: 'plexus_requests_total{agent="bad",side="server",outcome="ok"}', values: 0+50x70 }
      - {
          series: 'plexus_requests_total{agent="bad",side="server",outcome="TIMEOUT"}',
          values: 0+50x20 1000+0x50,
        }
      - {
          series: 'plexus_requests_total{agent="poor",side="server",outcome="ok"}',
          values: 0+90x70,
        }
      - {
          series: 'plexus_requests_total{agent="poor",side="server",outcome="TIMEOUT"}',
          values: 0+10x70,
        }
      - {
          series: 'plexus_requests_total{agent="strict",side="server",outcome="INVALID_INPUT"}',
          values: 0+50x70,
        }
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PlexusErrorBudgetBurnsFast",agent="bad"}', value: 1 }
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="PlexusErrorBudgetBurns",agent="poor"}', value: 1 }

  - name: the first count of a counter, and a later one
    interval: 1m
    input_series:
      - { series: 'plexus_task_dead_letters_total{agent="a"}', values: _x5 1+0x30 2+0x30 }
      - { series: 'plexus_llm_budget_alerts_total{threshold="0.8"}', values: _x5 1+0x60 }
      - { series: 'plexus_cascades_stopped_total{loop="a"}', values: _x5 1+0x60 }
      - { series: 'plexus_events_given_up_total{topic="a"}', values: _x5 1+0x60 }
      - { series: 'plexus_events_lost_total{topic="b"}', values: 0+0x35 1+0x30 }
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="PlexusDeadLetters",agent="a"}', value: 1 }
          - { labels: '{alertname="PlexusModelBudgetLow",threshold="0.8"}', value: 1 }
          - { labels: '{alertname="PlexusLoopStopped",loop="a"}', value: 1 }
          - { labels: '{alertname="PlexusEventsLost",topic="a"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples: []
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PlexusDeadLetters",agent="a"}', value: 1 }
          - { labels: '{alertname="PlexusEventsLost",topic="b"}', value: 1 }

  - name: a paused loop has its own alert
    interval: 1m
    input_series:
      - { series: 'plexus_work_open{owner="a",state="loop"}', values: 3+0x30 }
      - { series: 'plexus_work_oldest_seconds{owner="a",state="loop"}', values: 0+60x30 }
      - { series: "plexus_monitor_up", values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="PlexusLoopPaused",owner="a"}', value: 1 }

  - name: a slow loop, work that waits, work that hangs, and halted work
    interval: 1m
    input_series:
      - { series: 'plexus_slow_loops_total{loop="a"}', values: _x5 1+0x70 }
      - { series: 'plexus_work_oldest_seconds{state="provider"}', values: 0+60x40 0+0x30 }
      - { series: 'plexus_work_oldest_seconds{state="running",kind="run"}', values: 0+60x70 }
      - { series: 'plexus_work_oldest_seconds{state="halt"}', values: 0+60x70 }
      - { series: "plexus_monitor_up", values: 1+0x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="PlexusLoopGoesOn",loop="a"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="PlexusWorkWaits",state="provider"}', value: 1 }
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="PlexusWorkHangs",kind="run"}', value: 1 }

  - name: a single first repeat, a later one, and the first of another process
    interval: 1m
    input_series:
      - series: 'plexus_repeats_total{agent="a",kind="effect",cause="host_lost",instance="1"}'
        values: _x5 1+0x30 2+0x60
      - series: 'plexus_repeats_total{agent="a",kind="effect",cause="host_lost",instance="2"}'
        values: _x70 1+0x25
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 5m
        exp_samples: &repeated
          - labels: '{alertname="PlexusWorkRepeated",agent="a",kind="effect",cause="host_lost"}'
            value: 1
      - { expr: *firing, eval_time: 30m, exp_samples: [] }
      - { expr: *firing, eval_time: 40m, exp_samples: *repeated }
      - { expr: *firing, eval_time: 65m, exp_samples: [] }
      - { expr: *firing, eval_time: 72m, exp_samples: *repeated }

  - name: a breaker that stays open between its probes
    interval: 30s
    input_series:
      - { series: 'plexus_breaker_state{model="down"}', values: 2 2 2 1 2 2 2 1 2 2 2 1 2 2 2 }
      - { series: 'plexus_breaker_state{model="back"}', values: 2 2 0+0x12 }
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="PlexusBreakerOpen",model="down"}', value: 1 }

  - name: what falls behind, and not what catches up or waits by its policy
    interval: 1m
    input_series:
      - { series: 'plexus_subscription_lag{topic="t",subscription="stuck"}', values: 2000+1x70 }
      - { series: 'plexus_subscription_lag{topic="t",subscription="fine"}', values: 9000-50x70 }
      - { series: "plexus_question_oldest_age_seconds", values: 13800+60x70 }
      - { series: 'plexus_schedule_late_seconds{state="waiting"}', values: 900+0x70 }
      - { series: 'plexus_schedule_late_seconds{state="unattended"}', values: 0+0x10 0+60x60 }
      - { series: 'plexus_schedules{state="unattended"}', values: 1+0x70 }
      - { series: 'plexus_schedules{state="paused"}', values: 1+0x70 }
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {
              labels: '{alertname="PlexusSubscriptionLags",topic="t",subscription="stuck"}',
              value: 1,
            }
          - { labels: '{alertname="PlexusQuestionWaits"}', value: 1 }
          - { labels: '{alertname="PlexusScheduleLate"}', value: 1 }
          - { labels: '{alertname="PlexusScheduleBroken",state="unattended"}', value: 1 }

  - name: listeners that stay without a host or behind, and not a deploy or a short delay
    interval: 1m
    input_series:
      - { series: 'plexus_subscription_lag{subscription="gone"}', values: 5+0x30 }
      - { series: 'plexus_subscription_runnable{subscription="gone"}', values: 1+0x30 }
      - { series: 'plexus_subscription_unhosted{subscription="gone"}', values: 1 1 1 0+0x9 1+0x20 }
      - { series: 'plexus_subscription_stalled_age_seconds{subscription="slow"}', values: 0+60x30 }
      - { series: "plexus_monitor_up", values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m, exp_samples: [] }
      - { expr: *firing, eval_time: 15m, exp_samples: [] }
      - expr: *firing
        eval_time: 22m
        exp_samples:
          - { labels: '{alertname="PlexusListenerWithoutHost",subscription="gone"}', value: 1 }
          - { labels: '{alertname="PlexusListenerStalled",subscription="slow"}', value: 1 }

  - name: events that expire or soon will, and not an old loss or the lag of a pause
    interval: 1m
    input_series:
      - { series: 'plexus_subscription_expired{subscription="old"}', values: 5+0x70 }
      - { series: 'plexus_subscription_expired{subscription="more"}', values: 5+0x25 6+0x40 }
      - { series: 'plexus_subscription_expired{subscription="first"}', values: _x25 2+0x40 }
      - { series: 'plexus_subscription_lag{subscription="held"}', values: 2000+1x70 }
      - { series: 'plexus_subscription_paused{subscription="held"}', values: 1+0x70 }
      - { series: 'plexus_subscription_oldest_age_seconds{subscription="held"}', values: 0+60x70 }
      - { series: 'plexus_subscription_keep_seconds{subscription="held"}', values: 3000+0x70 }
      - { series: 'plexus_subscription_oldest_age_seconds{subscription="kept"}', values: 0+60x70 }
      - { series: 'plexus_subscription_keep_seconds{subscription="kept"}', values: 0+0x70 }
      - { series: "plexus_monitor_up", values: 1+0x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="PlexusEventsExpired",subscription="more"}', value: 1 }
          - { labels: '{alertname="PlexusEventsExpired",subscription="first"}', value: 1 }
          - { labels: '{alertname="PlexusEventsNearExpiry",subscription="held"}', value: 1 }

  - name: a subscription that holds events back, and not one that catches up
    interval: 1m
    input_series:
      - series: 'plexus_subscription_holds_events{topic="sales.{shop}",subscription="tax"}'
        values: 0+0x4 1+0x20
      - series: 'plexus_subscription_holds_events{topic="sales.{shop}",subscription="books.add"}'
        values: 0+0x4 1+0x5 0+0x15
      - { series: "plexus_monitor_up", values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 12m, exp_samples: [] }
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="PlexusEventsHeldBack",topic="sales.{shop}",subscription="tax"}'
            value: 1
    alert_rule_test:
      - alertname: PlexusEventsHeldBack
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, topic: "sales.{shop}", subscription: tax }
            exp_annotations:
              summary: "tax holds back the events of sales.{shop}, which grows until it refuses its publishers."
              action: "Start or resume it, or see what it waits for with `plexus topic stuck`. If it is forgotten, run `plexus topic remove 'sales.{shop}' tax`, which gives up its open events."
              runbook: docs/operating/listeners.md#who-holds-events-back

  - name: a broker that stays away, and not a restart
    interval: 1m
    input_series:
      - { series: 'plexus_stream_copies{stream="a"}', values: 3 2 2 3+0x6 2+0x20 }
      - { series: 'plexus_stream_copies_wanted{stream="a"}', values: 3+0x70 }
      - { series: 'plexus_stream_copies_wanted{stream="b"}', values: 1+0x70 }
      - { series: 'plexus_connected{job="j"}', values: 1 0 1+0x8 0+0x20 }
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlexusReplicasMissing"}', value: 1 }
          - { labels: '{alertname="PlexusNoReplicas"}', value: 1 }
          - { labels: '{alertname="PlexusDisconnected",job="j"}', value: 1 }

  - name: a store that fills, and one that is pruned in time
    interval: 1m
    input_series:
      - { series: 'plexus_store_used_ratio{store="a"}', values: 0.7 0.8+0x30 }
      - { series: 'plexus_store_used_ratio{store="b"}', values: 0.8+0x10 0.4+0x20 }
      - { series: 'plexus_store_subjects{store="c"}', values: 2000000+0x30 }
      - { series: "plexus_monitor_up", values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlexusStoreFills",store="a"}', value: 1 }
          - { labels: '{alertname="PlexusStoreGrows",store="c"}', value: 1 }

  - name: a monitor that fails, then ends
    interval: 1m
    input_series:
      - { series: 'plexus_monitor_up{source="queues"}', values: 0+0x10 stale }
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="PlexusMonitorBlind",source="queues"}', value: 1 }
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlexusMonitorDown"}', value: 1 }

  - name: wait and utilisation
    interval: 1m
    input_series:
      - { series: 'plexus_tasks_running{agent="a",instance="1"}', values: 3+0x70 }
      - { series: 'plexus_task_slots{agent="a",instance="1"}', values: 4+0x70 }
      - { series: 'plexus_task_slots{agent="a",instance="2"}', values: 8+0x70 }
      - { series: 'plexus_task_wait_seconds_bucket{agent="a",le="1"}', values: 0+60x9 }
      - { series: 'plexus_task_wait_seconds_bucket{agent="a",le="+Inf"}', values: 0+60x9 }
    promql_expr_test:
      - expr: sum(agent:plexus_task_utilisation:ratio_5m)
        eval_time: 6m
        exp_samples: [{ labels: "{}", value: 0.25 }]
      - expr: sum(agent:plexus_task_wait_seconds:p95_5m)
        eval_time: 6m
        exp_samples: [{ labels: "{}", value: 0.95 }]
