{{- with .Values.networkPolicy }}{{ if .enabled }}
{{- $policy := . }}
{{- $brokers := dict "podSelector" (dict "matchLabels" (include "plexus.brokerSelector" $ | fromYaml)) }}
{{- $pods := dict "podSelector" (dict "matchLabels" (include "plexus.releaseSelector" $ | fromYaml)) }}
{{- /* A rule with an empty `from` would admit everything, so an empty list makes no rule. */}}

{{- $workloads := include "plexus.workloads" $ | fromJson }}
{{- range $component, $workload := $workloads }}
{{- $ingress := list }}
{{- if and $workload.ready $policy.metricsFrom }}
{{- $ingress = append $ingress (dict "from" $policy.metricsFrom "ports" (list (dict "port" 8080))) }}
{{- end }}
{{- /* An agent's pods watch each other through the port of the probes. A file of graphs takes any free port. */}}
{{- $watches := and (hasPrefix "agent-" $component) $workload.ready }}
{{- /* A canary is another entry, and the values do not say which entries host the same agent. */}}
{{- $peers := list }}
{{- range $name, $other := $workloads }}
{{- if and $other.entry $other.ready (eq (empty $other.graphs) (empty $workload.graphs)) }}{{ $peers = append $peers $name }}{{ end }}
{{- end }}
{{- $among := dict "key" "app.kubernetes.io/component" "operator" "In" "values" $peers }}
{{- $replicas := list (dict "podSelector" (merge (dict "matchExpressions" (list $among)) $pods.podSelector)) }}
{{- $lifelines := list ($workload.graphs | empty | ternary (dict "port" 8080) (dict "port" 1024 "endPort" 65535)) }}
{{- if $watches }}
{{- $ingress = append $ingress (dict "from" $replicas "ports" $lifelines) }}
{{- end }}
{{- with get $policy (printf "%sFrom" $component) }}
{{- $ingress = append $ingress (dict "from" . "ports" (list (dict "port" 4280))) }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "plexus.metadata" (list $ $component) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "plexus.selector" (list $ $component) | nindent 6 }}
  policyTypes: [Ingress{{ if $policy.restrictEgress }}, Egress{{ end }}]
  ingress: {{ toJson $ingress }}
  {{- if $policy.restrictEgress }}
  egress:
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    {{- if $.Values.nats.enabled }}
    - to: [{{ toJson $brokers }}]
      ports: [{ port: {{ include "plexus.brokerPort" $ }} }]
    {{- end }}
    {{- if $watches }}
    - {{ dict "to" $replicas "ports" $lifelines | toJson }}
    {{- end }}
    {{- if eq $component "autoscaler" }}
    {{- /* No selector matches the API server. */}}
    - ports: [{ port: 443 }, { port: 6443 }]
    {{- end }}
    {{- range $policy.egress }}
    - {{ toJson . }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if $.Values.nats.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "plexus.metadata" (list $ "brokers") | nindent 2 }}
spec:
  podSelector: {{ toJson $brokers.podSelector }}
  policyTypes: [Ingress]
  ingress:
    {{- /* Only brokers reach the port of routes, and that of monitoring, which asks for no login. */}}
    - from: [{{ toJson $brokers }}]
    - from: {{ prepend ($policy.brokersFrom | default list) $pods | toJson }}
      ports: [{ port: {{ include "plexus.brokerPort" $ }} }]
    {{- with $policy.metricsFrom }}
    - from: {{ toJson . }}
      ports: [{ port: {{ dig "promExporter" "port" 7777 $.Values.nats | int }} }]
    {{- end }}
{{- end }}
{{- end }}{{ end }}
