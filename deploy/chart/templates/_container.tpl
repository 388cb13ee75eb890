{{/* The container of a workload. Takes (list $ component workload). */}}
{{- define "plexus.container" -}}
{{- $values := (first .).Values }}
{{- $component := index . 1 }}
{{- $workload := last . }}
{{- $pod := $workload.pod -}}
name: plexus
image: {{ $workload.image | default $values.image | quote }}
{{- with $values.workingDir }}
workingDir: {{ quote . }}
{{- end }}
command: [node]
args:
  {{- range $workload.imports }}
  - {{ include "plexus.text" (print "--import=" .) }}
  {{- end }}
  {{- range $workload.command }}
  - {{ include "plexus.text" . }}
  {{- end }}
env:
  {{- include "plexus.env" . | trim | nindent 2 }}
{{- with $pod.envFromSecrets }}
envFrom:
  {{- range . }}
  - secretRef:
      name: {{ quote . }}
  {{- end }}
{{- end }}
{{- if $workload.ready }}
ports:
  - { name: metrics, containerPort: 8080 }
  {{- if $workload.serves }}
  - { name: http, containerPort: 4280 }
  {{- end }}
{{- $at := printf "port: %s, scheme: %s" ($workload.serves | empty | ternary "metrics" "http") ($workload.tls | empty | ternary "HTTP" "HTTPS") }}
startupProbe:
  httpGet: { path: /livez, {{ $at }} }
  periodSeconds: 1
  timeoutSeconds: 3
  failureThreshold: 180
livenessProbe:
  httpGet: { path: /livez, {{ $at }} }
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { path: {{ $workload.ready }}, {{ $at }} }
  periodSeconds: 5
  timeoutSeconds: 3
{{- end }}
{{- if $workload.serves }}
{{- /* A Service sends requests for a moment after the pod has been told to end. */}}
lifecycle:
  preStop:
    sleep: { seconds: {{ min 5 ($pod.terminationGracePeriodSeconds | default 30) }} }
{{- end }}
resources: {{ $pod.resources | default dict | toJson }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
volumeMounts:
  - { name: tmp, mountPath: /tmp }
  {{- /* Without subPath, so that renewed credentials reach a running process. */}}
  {{- if $values.credentials.enabled }}
  - { name: credentials, mountPath: /run/plexus/credentials, readOnly: true }
  {{- end }}
  {{- if $values.credentials.caSecret }}
  - { name: broker-ca, mountPath: /run/plexus/ca, readOnly: true }
  {{- end }}
  {{- if eq $component "console" }}
  - { name: console, mountPath: /etc/plexus, readOnly: true }
  {{- end }}
  {{- range $pod.volumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* Its variables. Takes the same. */}}
{{- define "plexus.env" -}}
{{- $root := first . }}
{{- $workload := last . }}
{{- $credentials := $root.Values.credentials }}
{{- $env := dict "PLEXUS_SERVERS" (include "plexus.servers" $root) "PLEXUS_MESH" $root.Values.mesh }}
{{- $_ := set $env "PLEXUS_NAME" ($workload.entry | default (index . 1)) }}
{{- /* A file of graphs may host agents on a connection of its own, which must leave 8080 to the command. */}}
{{- $_ := set $env "PLEXUS_HTTP_PORT" ($workload.graphs | empty | ternary "8080" "0") }}
{{- if $credentials.enabled }}
{{- range $name, $key := $credentials.files }}
{{- $_ := set $env $name (printf "/run/plexus/credentials/%s" $key) }}
{{- end }}
{{- end }}
{{- if $credentials.caSecret }}{{ $_ := set $env "PLEXUS_TLS_CA" "/run/plexus/ca/ca.crt" }}{{ end }}
{{- range $name, $value := $workload.pod.env }}
{{- if hasKey $env $name }}
{{- fail (printf "The chart sets %s of %s itself. Remove it from pod.env." $name ($workload.entry | default $env.PLEXUS_NAME)) }}
{{- end }}
{{- $_ := set $env $name $value }}
{{- end }}
{{- if has (index . 1) (list "monitor" "console") }}{{ with include "plexus.storeLimit" $root }}
{{- $env = merge $env (dict "PLEXUS_MAX_FILE_STORE" .) }}
{{- end }}{{ end }}
{{- range $name, $value := $env }}
- name: {{ quote $name }}
  value: {{ include "plexus.text" $value }}
{{- end }}
{{- /* Kubernetes copies the node's zone to its pods from 1.35 on. Before that, the variable is empty. */}}
{{- range $name, $field := dict "PLEXUS_HOST" "spec.nodeName" "PLEXUS_ZONE" "metadata.labels['topology.kubernetes.io/zone']" }}
{{- if not (hasKey $env $name) }}
- name: {{ $name }}
  valueFrom:
    fieldRef:
      fieldPath: {{ quote $field }}
{{- end }}
{{- end }}
{{- end }}
