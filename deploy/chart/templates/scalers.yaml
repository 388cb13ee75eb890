{{- range $component, $workload := include "plexus.workloads" . | fromJson }}
{{- $name := printf "%s-%s" $.Release.Name $component | quote }}

{{- with $workload.hpa }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "plexus.metadata" (list $ $component) | nindent 2 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }} }
  minReplicas: {{ int .min }}
  maxReplicas: {{ int .max }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: {{ .cpu | default 70 | int }} }
  behavior:
    scaleDown: { stabilizationWindowSeconds: {{ dig "downAfterSeconds" 300 . | int }} }
{{- end }}

{{- with $workload.keda }}
{{- $mesh := printf "namespace=%q,mesh=%q" $.Release.Namespace $.Values.mesh }}
{{- $agents := .agents | default (list $workload.entry) | join "|" }}
{{- $downAfter := dig "downAfterSeconds" 300 . | int }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  {{- include "plexus.metadata" (list $ $component) | nindent 2 }}
spec:
  scaleTargetRef: { name: {{ $name }} }
  minReplicaCount: {{ int .min }}
  maxReplicaCount: {{ int .max }}
  pollingInterval: 15
  cooldownPeriod: {{ $downAfter }}
  {{- /* A listener has no lag that could wake it until its first replica has run. */}}
  initialCooldownPeriod: {{ max 300 $downAfter }}
  {{- /* Without Prometheus the agent keeps its replicas. KEDA's default would set it to this number, however busy it is. */}}
  fallback: { failureThreshold: 3, replicas: {{ max 1 .min }}, behavior: currentReplicasIfHigher }
  advanced:
    horizontalPodAutoscalerConfig:
      {{- /* KEDA's own name for it is nine characters longer, and may pass 63. */}}
      name: {{ $name }}
      behavior:
        scaleDown: { stabilizationWindowSeconds: {{ $downAfter }} }
  triggers:
    {{- if or .agents (not .subscriptions) }}
    - type: prometheus
      metricType: AverageValue
      metadata:
        serverAddress: {{ quote $.Values.keda.prometheus }}
        {{- /* No queue yet reads as 0. A monitor that is gone or blind reads as nothing, which is an error. */}}
        {{- /* A listener's runnable events are tasks once it has a host, so the greater figure counts and not their sum. */}}
        {{- $own := printf "{%s,agent=~%q}" $mesh $agents }}
        {{- $events := printf "sum by (agent) (max by (agent, topic, subscription) (plexus_subscription_runnable%s))" $own }}
        query: {{ printf "sum(max by (agent) (plexus_task_runnable%s or plexus_task_backlog%s or %s)) or 0 * max(plexus_monitor_up{%s,source=\"queues\"} == 1)" $own $own $events $mesh | quote }}
        threshold: {{ toJson .backlog | quote }}
        ignoreNullValues: "false"
    {{- end }}
    {{- if .subscriptions }}
    - type: prometheus
      metricType: AverageValue
      metadata:
        serverAddress: {{ quote $.Values.keda.prometheus }}
        {{- /* A subscription that does not exist yet reads as nothing, so the fallback starts a replica that creates it. */}}
        query: {{ printf "sum(max by (topic, subscription) (plexus_subscription_runnable{%s,subscription=~%q}))" $mesh (join "|" .subscriptions) | quote }}
        threshold: {{ toJson .backlog | quote }}
        ignoreNullValues: "false"
    {{- end }}
{{- end }}
{{- end }}
