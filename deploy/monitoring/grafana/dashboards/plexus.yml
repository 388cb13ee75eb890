apiVersion: 1
providers:
  - {
      name: Plexus,
      folder: Plexus,
      type: file,
      options: { path: /etc/grafana/provisioning/dashboards },
    }
