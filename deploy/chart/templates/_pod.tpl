{{/* The pod of a workload. Takes (list $ component workload). */}}
{{- define "plexus.pod" -}}
{{- $root := first . }}
{{- $component := index . 1 }}
{{- $workload := last . }}
{{- $values := $root.Values }}
{{- $pod := $workload.pod }}
{{- $selector := include "plexus.selector" (list $root $component) | fromYaml }}
{{- $annotations := $pod.annotations | default dict }}
{{- if eq $component "console" }}
{{- $_ := set $annotations "checksum/config" (include "plexus.consoleFile" $root | sha256sum) }}
{{- end -}}
metadata:
  labels: {{ merge (dict) $selector ($pod.labels | default dict) | toJson }}
  {{- with $annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- if eq $component "autoscaler" }}
  serviceAccountName: {{ printf "%s-autoscaler" $root.Release.Name | quote }}
  {{- else if $pod.serviceAccountName }}
  serviceAccountName: {{ quote $pod.serviceAccountName }}
  {{- end }}
  automountServiceAccountToken: {{ eq $component "autoscaler" }}
  enableServiceLinks: false
  {{- /* Otherwise Node.js is process 1, which ignores SIGTERM unless it listens for it. */}}
  shareProcessNamespace: true
  {{- range $key, $value := pick $pod "terminationGracePeriodSeconds" "securityContext" "nodeSelector" "tolerations" "affinity" "priorityClassName" "topologySpreadConstraints" }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- if not (hasKey $pod "topologySpreadConstraints") }}
  topologySpreadConstraints:
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{ toJson $selector }}
    {{- end }}
  {{- end }}
  {{- with $values.imagePullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  containers:
    - {{ include "plexus.container" . | indent 6 | trim }}
  volumes:
    - name: tmp
      emptyDir: {}
    {{- if $values.credentials.enabled }}
    - name: credentials
      secret:
        secretName: {{ $pod.credentialsSecret | default (printf "%s-%s-creds" $root.Release.Name $component) | quote }}
        defaultMode: 288 {{- /* 0440 */}}
    {{- end }}
    {{- with $values.credentials.caSecret }}
    - name: broker-ca
      secret:
        secretName: {{ quote . }}
        {{- /* The same Secret may hold the brokers' key. */}}
        items: [{ key: ca.crt, path: ca.crt }]
    {{- end }}
    {{- if eq $component "console" }}
    - name: console
      configMap:
        name: {{ printf "%s-console" $root.Release.Name | quote }}
    {{- end }}
    {{- range $pod.volumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
