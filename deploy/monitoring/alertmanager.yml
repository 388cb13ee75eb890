route:
  receiver: chat
  group_by: [alertname, mesh]
  routes: [{ matchers: [severity = critical], receiver: pager }]

# Neither tells a person anything until you give it a destination, such as
#   webhook_configs: [{ url: "https://alerts.example.com/plexus" }]
receivers:
  - name: pager
  - name: chat

inhibit_rules:
  - source_matchers: [alertname = PlexusErrorBudgetBurnsFast]
    target_matchers: [alertname = PlexusErrorBudgetBurns]
    equal: [mesh, agent]
