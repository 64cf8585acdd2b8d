{{- if not .Values.existingSecret }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (include "warren.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "warren.name" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
  annotations:
    # Kept after an uninstall, like the volumes: it holds the credentials of the cluster stored in them.
    helm.sh/resource-policy: keep
data:
  username: {{ get $kept "username" | default (b64enc .Values.username) }}
  password: {{ get $kept "password" | default (randAlphaNum 32 | b64enc) }}
  cluster-secret: {{ get $kept "cluster-secret" | default (randAlphaNum 32 | b64enc) }}
---
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "warren.name" . }}-configuration
  labels: {{- include "warren.labels" . | nindent 4 }}
stringData:
  10-kubernetes.conf: |
    cluster_name = {{ include "warren.name" . }}
    cluster_formation.peer_discovery_backend = k8s
    cluster_formation.target_cluster_size_hint = {{ .Values.replicas }}
    {{- if .Values.tlsSecret }}
    listeners.ssl.default = 5671
    ssl_options.certfile = /etc/warren-tls/tls.crt
    ssl_options.keyfile = /etc/warren-tls/tls.key
    {{- end }}
    {{- if .Values.streams }}
    stream.listeners.tcp.default = 5552
    {{- if .Values.tlsSecret }}
    stream.listeners.ssl.default = 5551
    {{- end }}
    {{- end }}
    {{- if .Values.ingress.host }}
    management.public.listen = 15680
    {{- end }}
    {{- if .Values.definitions }}
    load_definitions = /etc/warren/definitions.json
    {{- end }}
  {{- with .Values.configuration }}
  20-values.conf: {{ toJson . }}
  {{- end }}
  {{- with .Values.definitions }}
  definitions.json: {{ toJson . }}
  {{- end }}
