# Rules for Plexus. `critical` should wake a person; `warning` can wait for the morning.
# Give the targets of each mesh a label `mesh`.
groups:
  - name: plexus
    rules:
      - record: agent:plexus_task_backlog:max
        expr: |
          max by (mesh, agent) (plexus_task_backlog)
      - record: agent:plexus_task_oldest_age_seconds:max
        expr: |
          max by (mesh, agent) (plexus_task_oldest_age_seconds)
      - record: agent:plexus_task_wait_seconds:p95_5m
        expr: |
          histogram_quantile(0.95, sum by (mesh, agent, le) (rate(plexus_task_wait_seconds_bucket[5m])))
      - record: agent:plexus_task_utilisation:ratio_5m
        expr: |
          sum by (mesh, agent) (sum_over_time(plexus_tasks_running[5m]))
          / (sum by (mesh, agent) (sum_over_time(plexus_task_slots[5m])) > 0)
      - record: agent:plexus_request_duration_seconds:p95_5m
        expr: |
          histogram_quantile(0.95, sum by (mesh, agent, le) (rate(plexus_request_duration_seconds_bucket{side="server"}[5m])))
      - record: subscription:plexus_subscription_lag:max
        expr: |
          max by (mesh, topic, subscription) (plexus_subscription_lag)
      - record: subscription:plexus_subscription_expired:max
        expr: |
          max by (mesh, topic, subscription) (plexus_subscription_expired)
      # Errors that are not the caller's own, as the worse of the two sides saw them.
      - record: agent:plexus_request_errors:ratio_5m
        expr: |
          max by (mesh, agent) (
            sum by (mesh, agent, side) (rate(plexus_requests_total{outcome!~"ok|INVALID_INPUT|UNAUTHORIZED|CANCELED|CONFLICT|HALTED|INPUT_REQUIRED"}[5m]))
            / sum by (mesh, agent, side) (rate(plexus_requests_total[5m]))
          )
      - record: agent:plexus_request_errors:ratio_30m
        expr: |
          max by (mesh, agent) (
            sum by (mesh, agent, side) (rate(plexus_requests_total{outcome!~"ok|INVALID_INPUT|UNAUTHORIZED|CANCELED|CONFLICT|HALTED|INPUT_REQUIRED"}[30m]))
            / sum by (mesh, agent, side) (rate(plexus_requests_total[30m]))
          )
      - record: agent:plexus_request_errors:ratio_1h
        expr: |
          max by (mesh, agent) (
            sum by (mesh, agent, side) (rate(plexus_requests_total{outcome!~"ok|INVALID_INPUT|UNAUTHORIZED|CANCELED|CONFLICT|HALTED|INPUT_REQUIRED"}[1h]))
            / sum by (mesh, agent, side) (rate(plexus_requests_total[1h]))
          )
      - record: agent:plexus_request_errors:ratio_6h
        expr: |
          max by (mesh, agent) (
            sum by (mesh, agent, side) (rate(plexus_requests_total{outcome!~"ok|INVALID_INPUT|UNAUTHORIZED|CANCELED|CONFLICT|HALTED|INPUT_REQUIRED"}[6h]))
            / sum by (mesh, agent, side) (rate(plexus_requests_total[6h]))
          )
      # increase() misses a counter that appears with its first count. So the rules that add up counts take a counter whole if it
      # was absent when their window began, or if its process has started since. A failed scrape is no such absence.
      # The alerts also keep such a counter after its process has ended, so that a deploy does not resolve them.
      - record: instance:plexus_target:unscraped_5m
        expr: |
          group by (mesh, job, instance) (up unless up offset 5m == 1)
      - record: instance:plexus_target:restarted_5m
        expr: |
          group by (mesh, job, instance) (process_start_time_seconds != last_over_time(process_start_time_seconds[1h] offset 5m))
      - record: instance:plexus_target:unscraped_15m
        expr: |
          group by (mesh, job, instance) (up unless up offset 15m == 1)
      - record: instance:plexus_target:restarted_15m
        expr: |
          group by (mesh, job, instance) (process_start_time_seconds != last_over_time(process_start_time_seconds[1h] offset 15m))
      - record: instance:plexus_target:unscraped_30m
        expr: |
          group by (mesh, job, instance) (up unless up offset 30m == 1)
      - record: instance:plexus_target:restarted_30m
        expr: |
          group by (mesh, job, instance) (process_start_time_seconds != last_over_time(process_start_time_seconds[1h] offset 30m))
      - record: assistant:plexus_assistant_turns:increase_5m
        expr: |
          sum by (mesh, assistant, outcome) (
            plexus_assistant_turns_total unless (
              (plexus_assistant_turns_total offset 5m or last_over_time(plexus_assistant_turns_total[1h] offset 5m) and on (mesh, job, instance) instance:plexus_target:unscraped_5m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_5m
            )
            or increase(plexus_assistant_turns_total[5m])
          )
      - record: assistant:plexus_assistant_turns:increase_30m
        expr: |
          sum by (mesh, assistant, outcome) (
            plexus_assistant_turns_total unless (
              (plexus_assistant_turns_total offset 30m or last_over_time(plexus_assistant_turns_total[1h] offset 30m) and on (mesh, job, instance) instance:plexus_target:unscraped_30m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_30m
            )
            or increase(plexus_assistant_turns_total[30m])
          )
      - record: tool:plexus_assistant_tool_calls:increase_5m
        expr: |
          sum by (mesh, assistant, tool, outcome) (
            plexus_assistant_tool_calls_total unless (
              (plexus_assistant_tool_calls_total offset 5m or last_over_time(plexus_assistant_tool_calls_total[1h] offset 5m) and on (mesh, job, instance) instance:plexus_target:unscraped_5m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_5m
            )
            or increase(plexus_assistant_tool_calls_total[5m])
          )
      - record: model:plexus_llm_attempts:increase_5m
        expr: |
          sum by (mesh, model, outcome) (
            plexus_llm_attempts_total unless (
              (plexus_llm_attempts_total offset 5m or last_over_time(plexus_llm_attempts_total[1h] offset 5m) and on (mesh, job, instance) instance:plexus_target:unscraped_5m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_5m
            )
            or increase(plexus_llm_attempts_total[5m])
          )
      - record: model:plexus_llm_attempts:increase_15m
        expr: |
          sum by (mesh, model, outcome) (
            plexus_llm_attempts_total unless (
              (plexus_llm_attempts_total offset 15m or last_over_time(plexus_llm_attempts_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or increase(plexus_llm_attempts_total[15m])
          )
      # The history stands in for a monitor that has restarted. An agent with a queue has PlexusQueueWithoutHost instead.
      - record: agent:plexus_agent_hosts:unexpected_zero
        expr: |
          (
            max by (mesh, agent) (plexus_agent_hosts) == 0
            or (0 * (max by (mesh, agent) (max_over_time(plexus_agent_hosts[1d])) > 0) unless max by (mesh, agent) (plexus_agent_hosts))
          )
          unless on (mesh, agent) plexus_agent_halted == 1
          unless on (mesh, agent) plexus_autoscaler_scaled_to_zero == 1
          unless on (mesh, agent) plexus_task_hosts
      - record: job:plexus_expiry_seconds:min
        expr: |
          min by (mesh, job, kind) (
            label_replace(plexus_credentials_expiry_seconds > 0, "kind", "login", "", "")
            or plexus_certificate_expiry_seconds > 0
          )
      # A target belongs to Plexus if it has the label `mesh`, or has served the metrics of Plexus within a day.
      - record: instance:plexus_target:up
        expr: |
          max by (mesh, job, instance) (up{mesh!=""} or up and on (mesh, job, instance) last_over_time(plexus_connected[1d]))

      # The backlog includes what runs: a long task alone is no reason to wake a person.
      - alert: PlexusBacklogOld
        expr: |
          agent:plexus_task_oldest_age_seconds:max > 600
          unless max by (mesh, agent) (plexus_task_runnable) <= sum by (mesh, agent) (plexus_tasks_running)
          unless on (mesh, agent) plexus_task_hosts == 0
          unless on (mesh, agent) plexus_task_queue_paused == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Tasks of {{ $labels.agent }} wait, and the oldest has been due for {{ $value | humanizeDuration }}."
          action: "Run `plexus load {{ $labels.agent }}`. If all slots are taken, start more instances, or cancel what hangs with `plexus task cancel`."
          runbook: docs/operating/troubleshooting.md#tasks-and-entities

      - alert: PlexusQueueWithoutHost
        expr: |
          agent:plexus_task_backlog:max > 0
          and on (mesh, agent) plexus_task_hosts == 0
          unless on (mesh, agent) plexus_task_queue_paused == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} tasks wait for {{ $labels.agent }}, which no process hosts."
          action: "Start the agent, and read why it ended in its log. The tasks are kept: `plexus queue ls`."
          runbook: docs/operating/troubleshooting.md#tasks-and-entities

      - alert: PlexusQueuePaused
        expr: |
          agent:plexus_task_backlog:max > 0
          and on (mesh, agent) plexus_task_queue_paused == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The queue of {{ $labels.agent }} has been paused or halted for an hour."
          action: "`plexus queue ls` and `plexus halt` say who did it and why. Ask that person before you resume it."
          runbook: docs/guides/schedules.md#pausing-a-queue

      - alert: PlexusResultsRefused
        expr: |
          sum by (mesh, agent) (plexus_tasks_unrecorded) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The broker refuses the results of {{ $labels.agent }}."
          action: "`plexus doctor` names the full stream. Give it room. Do not restart the hosts: they hold the results."
          runbook: docs/operating/backup.md#a-full-store

      - alert: PlexusWritesRefused
        expr: |
          sum by (mesh) (
            plexus_writes_refused_total unless (
              (plexus_writes_refused_total offset 15m or last_over_time(plexus_writes_refused_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_writes_refused_total[15m]) unless last_over_time(plexus_writes_refused_total[1h] offset 15m))
            or increase(plexus_writes_refused_total[15m])
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: "The broker refuses writes, because its storage is full."
          action: "Run the prune that `plexus doctor` suggests, or raise the broker's max_file_store or the account's max_file. A cluster of full brokers needs the higher max_file_store first. The hosts continue by themselves."
          runbook: docs/operating/backup.md#a-full-store

      - alert: PlexusStoreFull
        expr: |
          max by (mesh, store) (plexus_store_used_ratio) > 0.95
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.store }} has used {{ $value | humanizePercentage }} of its room."
          action: "Run the prune that `plexus doctor` suggests, or give the store more room. A full store refuses all new work."
          runbook: docs/operating/backup.md#a-full-store

      - alert: PlexusStoreFills
        expr: |
          max by (mesh, store) (plexus_store_used_ratio) > 0.75
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.store }} has used more than three quarters of its room."
          action: "`plexus doctor` names the largest streams, and says when the store will be full. Shorten their retention, or give the store more room."
          runbook: docs/operating/backup.md#a-full-store

      - alert: PlexusStoreGrows
        expr: |
          max by (mesh, store) (plexus_store_subjects) > 1e6
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.store }} has more than a million subjects, which the broker keeps in memory."
          action: "Set a retention, and run `plexus prune` regularly."
          runbook: docs/operating/backup.md#retention

      - alert: PlexusDeadLetters
        expr: |
          sum by (mesh, agent) (
            plexus_task_dead_letters_total unless (
              (plexus_task_dead_letters_total offset 15m or last_over_time(plexus_task_dead_letters_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_task_dead_letters_total[15m]) unless last_over_time(plexus_task_dead_letters_total[1h] offset 15m))
            or increase(plexus_task_dead_letters_total[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "Work of {{ $labels.agent }} has failed for good."
          action: "Read the errors with `plexus dlq ls --agent {{ $labels.agent }}`. Mend the cause, then `plexus dlq retry`."
          runbook: docs/operating/dead-letters.md

      # 0.01 is the budget: 99 % of calls succeed. At 14.4 times that, an hour uses 2 % of the budget of 30 days.
      - alert: PlexusErrorBudgetBurnsFast
        expr: |
          agent:plexus_request_errors:ratio_1h > 14.4 * 0.01
          and agent:plexus_request_errors:ratio_5m > 14.4 * 0.01
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of {{ $labels.agent }} failed in the last hour."
          action: "`plexus agents ls` marks failing instances: `plexus agents drain` them. If all fail, roll back the last deployment."
          runbook: docs/operating/troubleshooting.md#debugging-a-failure

      - alert: PlexusErrorBudgetBurns
        expr: |
          agent:plexus_request_errors:ratio_6h > 6 * 0.01
          and agent:plexus_request_errors:ratio_30m > 6 * 0.01
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of {{ $labels.agent }} failed in the last six hours."
          action: "Watch the errors with `plexus tail --agent {{ $labels.agent }}`."
          runbook: docs/operating/troubleshooting.md#debugging-a-failure

      # At least three turns and more than half, or at least three and all of those in half an hour. increase() estimates, hence 2.5.
      - alert: PlexusTurnsFail
        expr: |
          (sum by (mesh, assistant) (assistant:plexus_assistant_turns:increase_5m{outcome="failed"}) > 2.5)
          > 0.5 * sum by (mesh, assistant) (assistant:plexus_assistant_turns:increase_5m{outcome=~"failed|completed|blocked"})
          or (
            sum by (mesh, assistant) (assistant:plexus_assistant_turns:increase_30m{outcome="failed"}) > 2.5
            unless sum by (mesh, assistant) (assistant:plexus_assistant_turns:increase_30m{outcome="completed"}) > 0
          )
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Most turns of assistant {{ $labels.assistant }} fail."
          action: "Its hosts log each error with `a turn of assistant`. Check the model's provider, the budgets with `plexus llm usage`, and the last deployment."
          runbook: docs/operating/monitoring.md#logs

      - alert: PlexusAllToolsFail
        expr: |
          (sum by (mesh, assistant) (tool:plexus_assistant_tool_calls:increase_5m{outcome="failed"}) > 2.5)
          > 0.8 * sum by (mesh, assistant) (tool:plexus_assistant_tool_calls:increase_5m)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Nearly all tool calls of assistant {{ $labels.assistant }} fail."
          action: "Its hosts log each call with `has failed`, and with the reason. Check the services that the tools use, and the last deployment."
          runbook: docs/operating/monitoring.md#logs

      - alert: PlexusToolFails
        expr: |
          (sum by (mesh, assistant, tool) (tool:plexus_assistant_tool_calls:increase_5m{outcome="failed",tool!="(unknown)"}) > 2.5)
          > 0.8 * sum by (mesh, assistant, tool) (tool:plexus_assistant_tool_calls:increase_5m)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Nearly all calls of the tool {{ $labels.tool }} of assistant {{ $labels.assistant }} fail."
          action: "Its hosts log each call with `tool {{ $labels.tool }} of {{ $labels.assistant }} has failed`, and with the reason."
          runbook: docs/operating/monitoring.md#logs

      # A breaker needs traffic to open, and stays closed for a refused key. Here one refusal or two other failures are
      # enough, if no answer has followed.
      - alert: PlexusProviderFails
        expr: |
          (sum by (mesh, model) (model:plexus_llm_attempts:increase_5m{outcome=~"auth|credit|missing|server|network|timeout|malformed|stream|stall"}) > 1.5)
          > 0.5 * sum by (mesh, model) (model:plexus_llm_attempts:increase_5m{outcome=~"ok|auth|credit|missing|server|network|timeout|malformed|stream|stall"})
          or (
            sum by (mesh, model) (model:plexus_llm_attempts:increase_15m{outcome=~"auth|credit|missing"}) > 0
            or sum by (mesh, model) (model:plexus_llm_attempts:increase_15m{outcome=~"rateLimit|server|network|timeout|malformed|stream|stall"}) > 1.5
          )
          and max by (mesh, model) (plexus_llm_provider_failing) == 1
          unless sum by (mesh, model) (model:plexus_llm_attempts:increase_5m{outcome="ok"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The provider of model {{ $labels.model }} fails most requests."
          action: "The label outcome of plexus_llm_attempts_total has the cause. auth: replace the key. credit: pay. missing: correct the model's name or address. Otherwise check the provider's status, and add a fallback."
          runbook: docs/operating/monitoring.md#a-provider-fails

      # Without a monitor that sees the agents, all of them would seem to be gone.
      - alert: PlexusAgentWithoutHost
        expr: |
          agent:plexus_agent_hosts:unexpected_zero
          and on (mesh) plexus_monitor_up{source="agents"} == 1
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "No process hosts {{ $labels.agent }} any more."
          action: "Start it, and read why it ended in its log. If you have retired it, run `plexus halt {{ $labels.agent }}`."
          runbook: docs/operating/monitoring.md#agents-without-hosts

      - alert: PlexusBreakerOpen
        expr: |
          max by (mesh, model) (max_over_time(plexus_breaker_state[1m])) == 2
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The model or service {{ $labels.model }} fails, and its breaker is open."
          action: "Run `plexus llm breakers`, and check the provider's status, your key and your credit. Without a fallback, `plexus queue pause` keeps tasks from failing."
          runbook: docs/guides/circuit-breakers.md#when-a-breaker-opens

      - alert: PlexusModelBudgetLow
        expr: |
          sum by (mesh, threshold) (
            plexus_llm_budget_alerts_total unless (
              (plexus_llm_budget_alerts_total offset 15m or last_over_time(plexus_llm_budget_alerts_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_llm_budget_alerts_total[15m]) unless last_over_time(plexus_llm_budget_alerts_total[1h] offset 15m))
            or increase(plexus_llm_budget_alerts_total[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "A budget for models has crossed its threshold {{ $labels.threshold }}."
          action: "`plexus llm usage` shows who spends it. Raise it with `plexus llm budget set`, or `plexus halt` that agent."
          runbook: docs/guides/budgets.md#alerts

      - alert: PlexusWorkRepeated
        expr: |
          sum by (mesh, agent, kind, cause) (
            plexus_repeats_total unless (
              (plexus_repeats_total offset 15m or last_over_time(plexus_repeats_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_repeats_total[15m]) unless last_over_time(plexus_repeats_total[1h] offset 15m))
            or increase(plexus_repeats_total[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "Work of {{ $labels.agent }} ({{ $labels.kind }}) was executed again, and may have been paid twice: {{ $labels.cause }}."
          action: "The hosts log each repeat with `is executed again`. host_lost: find out why a process died or hung, and check its memory and grace period. drain_timeout: raise drainTimeout and the grace period. store_lost: run `plexus doctor`."
          runbook: docs/guarantees.md#when-work-is-paid-twice

      - alert: PlexusLoopStopped
        expr: |
          sum by (mesh, loop) (
            plexus_cascades_stopped_total unless (
              (plexus_cascades_stopped_total offset 15m or last_over_time(plexus_cascades_stopped_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_cascades_stopped_total[15m]) unless last_over_time(plexus_cascades_stopped_total[1h] offset 15m))
            or increase(plexus_cascades_stopped_total[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "Agents trigger each other without end: {{ $labels.loop }}."
          action: "The chain was cut. If it begins again and again, `plexus halt` one of its agents."
          runbook: docs/guides/cascades.md#loops

      - alert: PlexusLoopGoesOn
        expr: |
          sum by (mesh, loop) (
            plexus_slow_loops_total unless (
              (plexus_slow_loops_total offset 15m or last_over_time(plexus_slow_loops_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_slow_loops_total[15m]) unless last_over_time(plexus_slow_loops_total[1h] offset 15m))
            or increase(plexus_slow_loops_total[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "A slow cycle keeps starting itself again: {{ $labels.loop }}."
          action: "If that is not intended, `plexus halt` one of its agents. The warning in the host's log names the option that ends the cycle."
          runbook: docs/guides/cascades.md#loops

      - alert: PlexusLoopPaused
        expr: |
          max by (mesh, owner) (max_over_time(plexus_work_open{state="loop"}[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A loop through {{ $labels.owner }} is paused, and waits for an operator."
          action: "`plexus doctor` names it. Continue it with `plexus task continue`, or stop it with `plexus task cancel --cascade`."
          runbook: docs/guides/cascades.md#loops

      - alert: PlexusWorkHangs
        expr: |
          max by (mesh, kind, owner) (plexus_work_oldest_seconds{state="running"}) > 3600
        labels: { severity: warning }
        annotations:
          summary: "A {{ $labels.kind }} of {{ $labels.owner }} has been in one handler for more than an hour."
          action: "The work behind it waits. Restart the host so that the work runs again, and give the handler's requests a timeout."
          runbook: docs/guarantees.md#accepted-work

      - alert: PlexusWorkWaits
        expr: |
          max by (mesh, kind, owner, state) (max_over_time(plexus_work_oldest_seconds{state!~"running|halt|answer|loop"}[5m])) > 900
        labels: { severity: warning }
        annotations:
          summary: "A {{ $labels.kind }} of {{ $labels.owner }} has waited for more than 15 minutes: {{ $labels.state }}."
          action: "It continues by itself when the cause is gone, and the host's log has the error. `provider` is a model or another service, and `plexus topic stuck` shows its answer. Raise a budget with `plexus llm budget set`."
          runbook: docs/guarantees.md#accepted-work

      - alert: PlexusListenerWithoutHost
        expr: |
          subscription:plexus_subscription_lag:max > 0
          and on (mesh, topic, subscription) plexus_subscription_unhosted == 1
          and on (mesh, topic, subscription) plexus_subscription_runnable > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} events of {{ $labels.topic }} wait for {{ $labels.subscription }}, which no process hosts."
          action: "Start its agent, and read why it ended in its log. If you no longer need the listener, run `plexus topic remove`, which gives up its open events."
          runbook: docs/operating/listeners.md#lag-and-stuck-keys

      - alert: PlexusListenerStalled
        expr: |
          max by (mesh, topic, subscription) (plexus_subscription_stalled_age_seconds) > 900
          unless on (mesh, topic, subscription) plexus_subscription_paused == 1
          unless on (mesh, topic, subscription) (plexus_subscription_unhosted == 1 and plexus_subscription_runnable > 0)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "An event of {{ $labels.topic }} has waited for {{ $labels.subscription }} for {{ $value | humanizeDuration }}."
          action: "Run `plexus topic stuck` for the reason. If no key fails, start more instances, or drop a stale backlog with `plexus topic skip`."
          runbook: docs/operating/listeners.md#lag-and-stuck-keys

      - alert: PlexusSubscriptionLags
        expr: |
          subscription:plexus_subscription_lag:max > 1000
          and deriv(subscription:plexus_subscription_lag:max[10m]) >= 0
          unless on (mesh, topic, subscription) plexus_subscription_paused == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Subscription {{ $labels.subscription }} of {{ $labels.topic }} is {{ $value }} events behind, and does not catch up."
          action: "Run `plexus topic lag`. Start more subscribers, because the topic keeps all that they have not handled."
          runbook: docs/operating/listeners.md#lag-and-stuck-keys

      - alert: PlexusEventsHeldBack
        expr: |
          max by (mesh, topic, subscription) (plexus_subscription_holds_events) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.subscription }} holds back the events of {{ $labels.topic }}, which grows until it refuses its publishers."
          action: "Start or resume it, or see what it waits for with `plexus topic stuck`. If it is forgotten, run `plexus topic remove '{{ $labels.topic }}' {{ $labels.subscription }}`, which gives up its open events."
          runbook: docs/operating/listeners.md#who-holds-events-back

      - alert: PlexusEventsNearExpiry
        expr: |
          max by (mesh, topic, subscription) (plexus_subscription_oldest_age_seconds / (plexus_subscription_keep_seconds > 0)) > 0.5
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "An event has waited for {{ $labels.subscription }} for over half of the time that {{ $labels.topic }} keeps it."
          action: "Run `plexus topic lag` and `plexus topic stuck`. Start or resume the subscription, or lengthen the topic's deleteUnhandledAfter."
          runbook: docs/operating/listeners.md#expired-events

      - alert: PlexusEventsExpired
        expr: |
          subscription:plexus_subscription_expired:max > min_over_time(subscription:plexus_subscription_expired:max[1h])
          or (subscription:plexus_subscription_expired:max > 0 unless last_over_time(subscription:plexus_subscription_expired:max[1h] offset 15m))
        labels: { severity: critical }
        annotations:
          summary: "Topic {{ $labels.topic }} has deleted events that {{ $labels.subscription }} had not handled, {{ $value }} so far."
          action: "Run `plexus topic lag`. Raise the topic's deleteUnhandledAfter, or the limits of an existing stream. If the subscription is retired, run `plexus topic remove`, which gives up its open events."
          runbook: docs/operating/listeners.md#expired-events

      - alert: PlexusEventsLost
        expr: |
          sum by (mesh, topic) (
            plexus_events_given_up_total unless (
              (plexus_events_given_up_total offset 15m or last_over_time(plexus_events_given_up_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_events_given_up_total[15m]) unless last_over_time(plexus_events_given_up_total[1h] offset 15m))
            or increase(plexus_events_given_up_total[15m])
          ) > 0
          or sum by (mesh, topic) (
            plexus_events_lost_total unless (
              (plexus_events_lost_total offset 15m or last_over_time(plexus_events_lost_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_events_lost_total[15m]) unless last_over_time(plexus_events_lost_total[1h] offset 15m))
            or increase(plexus_events_lost_total[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "Events of {{ $labels.topic }} were not handled."
          action: "Read the subscribers' logs: they fail or are too slow. `plexus dlq ls` shows the events that a named subscription gave up."
          runbook: docs/guides/topics.md

      - alert: PlexusWebhooksRefused
        expr: |
          sum by (mesh, sender, outcome) (
            plexus_gateway_deliveries_total{outcome=~"refused|unread|failed"} unless (
              (plexus_gateway_deliveries_total offset 15m or last_over_time(plexus_gateway_deliveries_total[1h] offset 15m) and on (mesh, job, instance) instance:plexus_target:unscraped_15m)
              unless on (mesh, job, instance) instance:plexus_target:restarted_15m
            )
            or (last_over_time(plexus_gateway_deliveries_total{outcome=~"refused|unread|failed"}[15m]) unless last_over_time(plexus_gateway_deliveries_total[1h] offset 15m))
            or increase(plexus_gateway_deliveries_total{outcome=~"refused|unread|failed"}[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "The gateway has not accepted webhooks of {{ $labels.sender }}: {{ $labels.outcome }}."
          action: "Read the reason in the gateway's log. Mend the secret, the size limit or the schema, then redeliver at the sender."
          runbook: docs/gateway/running.md#refused-deliveries

      - alert: PlexusQuestionWaits
        expr: |
          max by (mesh) (plexus_question_oldest_age_seconds) > 4 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A question has waited for a person for {{ $value | humanizeDuration }}."
          action: "Answer or delegate it in the console, or with `plexus inbox`."
          runbook: docs/guides/inbox.md#reminders-and-timeouts

      - alert: PlexusScheduleLate
        expr: |
          max by (mesh) (plexus_schedule_late_seconds{state!="waiting"}) > 120
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "A schedule has been due for {{ $value | humanizeDuration }} without firing."
          action: "`plexus schedule ls` names it and the cause. Most often its agent has no host: start one."
          runbook: docs/guides/schedules.md#when-a-schedule-does-not-fire

      - alert: PlexusScheduleBroken
        expr: |
          max by (mesh, state) (plexus_schedules{state=~"unattended|failing"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} schedules are {{ $labels.state }}."
          action: "`plexus schedule ls` says what each needs before its next time."
          runbook: docs/guides/schedules.md#when-a-schedule-does-not-fire

      - alert: PlexusReplicasMissing
        expr: |
          count by (mesh) (max by (mesh, stream) (plexus_stream_copies_wanted - plexus_stream_copies > 0 or plexus_stream_replicas_missing > 0))
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} streams lack a copy. The loss of one more broker may stop the mesh."
          action: "Run `plexus doctor`, and bring the missing broker back with its disk. Restart no other broker until this has ended."
          runbook: docs/operating/brokers.md#clusters

      - alert: PlexusNoReplicas
        expr: |
          count by (mesh) (max by (mesh, stream) (plexus_stream_copies_wanted) == 1)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} streams are kept by a single broker."
          action: "Run three brokers, and check them with `plexus doctor`. If one broker is what you want, remove this rule."
          runbook: docs/operating/brokers.md#clusters

      - alert: PlexusDisconnected
        expr: |
          count by (mesh, job) (plexus_connected == 0)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} processes of {{ $labels.job }} have no broker."
          action: "Run `plexus doctor` with their credentials. They reconnect by themselves, so do not restart them."
          runbook: docs/operating/troubleshooting.md#connections-and-brokers

      # A stall ends when the host has nothing to retry, and begins again with the next message. The window bridges such gaps.
      - alert: PlexusHostStalled
        expr: |
          count by (mesh, job) (max_over_time(plexus_unready{reason="stalled"}[2m]) == 1)
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} processes of {{ $labels.job }} are connected, but make no progress."
          action: "`plexus doctor` and their /readyz give the reason. They continue by themselves when it is gone."
          runbook: docs/operating/monitoring.md#stalled-hosts

      # Each instance has its own alert, so that the drains of a long rolling update do not add up.
      - alert: PlexusNotReady
        expr: |
          max by (mesh, job, instance, reason) (plexus_unready{reason!~"stalled|disconnected"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has been {{ $labels.reason }} for ten minutes, and takes no work."
          action: "Read its log. Restart or remove the process once it has drained."
          runbook: docs/operating/monitoring.md#health-probes-and-metrics

      - alert: PlexusTargetDown
        expr: |
          instance:plexus_target:up == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} does not answer Prometheus."
          action: "Read its log: it hangs or fails to start. If it runs, let Prometheus reach its port."
          runbook: docs/operating/monitoring.md#health-probes-and-metrics

      # Agents may be scaled to zero, so PlexusAgentWithoutHost and PlexusQueueWithoutHost watch their jobs instead.
      - alert: PlexusTargetMissing
        expr: |
          group by (mesh, job) (last_over_time(instance:plexus_target:up{job!~"agent-.+"}[6h]))
          unless on (mesh, job) instance:plexus_target:up
          unless on (mesh, job) last_over_time(plexus_inflight[1d])
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus finds no process of {{ $labels.job }} any more."
          action: "Start it. If you have retired it, silence this alert for six hours."
          runbook: docs/operating/monitoring.md#health-probes-and-metrics

      # A deploy may give a new container the address of a removed one, but not its hostname.
      - alert: PlexusRestartsOften
        expr: |
          max by (mesh, job, instance) (changes(plexus_process_start_time_seconds[30m])) >= 3
          and on (mesh, job, instance) last_over_time(instance:plexus_target:up[10m])
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has restarted {{ $value }} times in half an hour."
          action: "Read the log of its previous run, and check whether it was killed for its memory."
          runbook: docs/operating/monitoring.md#logs

      # Only what has not been renewed lately: credentials may be short-lived on purpose.
      - alert: PlexusCertificateExpires
        expr: |
          job:plexus_expiry_seconds:min - time() < 14 * 86400
          and job:plexus_expiry_seconds:min == job:plexus_expiry_seconds:min offset 1d
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.kind }} certificate of {{ $labels.job }} expires in {{ $value | humanizeDuration }}."
          action: "Login or identity: run `plexus auth issue`, or replace the client's TLS certificate. Broker: replace its certificate, and restart the brokers one by one."
          runbook: docs/security/production.md#renewing-credentials

      - alert: PlexusCertificateExpiresNow
        expr: |
          job:plexus_expiry_seconds:min - time() < 4 * 3600
          and job:plexus_expiry_seconds:min == job:plexus_expiry_seconds:min offset 8h
          or job:plexus_expiry_seconds:min - time() < 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.kind }} certificate of {{ $labels.job }} expires in {{ $value | humanizeDuration }}."
          action: "Login or identity: run `plexus auth issue`, or replace the client's TLS certificate. Broker: replace its certificate, and restart the brokers one by one."
          runbook: docs/security/production.md#renewing-credentials

      - alert: PlexusMonitorBlind
        expr: |
          max by (mesh, source) (plexus_monitor_up) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The monitor cannot read the {{ $labels.source }}, so their alerts are silent."
          action: "The log of `plexus monitor` has the reason, or the line that its role lacks."
          runbook: docs/operating/monitoring.md#the-whole-mesh

      - alert: PlexusMonitorDown
        expr: |
          (group by (mesh) (plexus_connected) unless on (mesh) plexus_monitor_up)
          or on() absent(plexus_monitor_up)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No monitor is scraped, so the alerts about queues and schedules are silent."
          action: "Start `plexus monitor`, and look at Prometheus' targets."
          runbook: docs/operating/monitoring.md#the-whole-mesh
