apiVersion: v2
name: plexus
description: The agents of a Plexus mesh, with its gateway, console, monitor, autoscaler and brokers
type: application
version: 0.10.0
dependencies:
  - name: nats
    version: 2.14.2
    repository: https://nats-io.github.io/k8s/helm/charts/
    condition: nats.enabled
