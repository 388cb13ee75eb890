{{- if and .Values.nats.enabled .Values.routes.createSecret }}
{{- $name := printf "%s-routes" (include "plexus.brokerName" .) }}
{{- $namespace := .Values.nats.namespaceOverride | default .Release.Namespace }}
{{- $stored := lookup "v1" "Secret" $namespace $name | dig "data" "password" "" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name | quote }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "plexus.selector" (list $ "routes") | nindent 4 }}
    app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
  # Running brokers need the password after a rollback too, and after routes.createSecret is turned off.
  annotations: { helm.sh/resource-policy: keep }
# A broker that restarts with another password cannot join the others, so Kubernetes refuses a change.
immutable: true
data:
  password: {{ $stored | default (randAlphaNum 48 | b64enc) | quote }}
{{- end }}
