{{/* The name, or name prefix, of all objects. */}}
{{- define "warren.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-{{ .Chart.Name }}{{ end }}
{{- end }}

{{/* The pods' selector labels. */}}
{{- define "warren.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The Secret with the first user's credentials and the cluster secret. */}}
{{- define "warren.secret" -}}
{{ .Values.existingSecret | default (include "warren.name" .) }}
{{- end }}

{{/* The chart's own configuration file, which the value "configuration" overrides. */}}
{{- define "warren.configuration" -}}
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
{{- if .Values.mqtt }}
mqtt.listeners.tcp.default = 1883
{{- if .Values.tlsSecret }}
mqtt.listeners.ssl.default = 8883
{{- end }}
{{- end }}
{{- if .Values.ingress.host }}
management.public.listen = 15680
{{- end }}
{{- if .Values.definitions }}
load_definitions = /etc/warren/definitions.json
{{- end }}
{{- end }}
