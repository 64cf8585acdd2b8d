{{/*
Shortens a name to 52 characters, because Kubernetes appends up to 11 to the name of a StatefulSet or a CronJob, and
uses the result as a label. The hash keeps different names apart.
*/}}
{{- define "warren.shorten" -}}
{{- if le (len .) 52 }}{{ . }}{{ else }}{{ trunc 43 . | trimAll "-" }}-{{ sha256sum . | trunc 8 }}{{ end }}
{{- end }}

{{/* The name, or name prefix, of all objects. It names the volumes too, so it must never change for a working release. */}}
{{- define "warren.name" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) }}
{{- /* Unlike a release's name, a Service's name begins with a letter and has no dots. */}}
{{- $valid := regexReplaceAll "^[0-9]" $name "w${0}" | replace "." "-" | include "warren.shorten" }}
{{- if eq $name $valid }}
  {{- $name }}
{{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "status" "replicas" 0 }}
  {{- /* Kubernetes accepts some such names, and has created this one's pods. */}}
  {{- $name }}
{{- else if lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name) }}
  {{- /* Its StatefulSet is being replaced, for larger volumes. */}}
  {{- $name }}
{{- else }}
  {{- $valid }}
{{- end }}
{{- end }}

{{/* The labels that select the nodes' pods. */}}
{{- define "warren.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ toYaml .Release.Name }}
{{- end }}

{{/* The labels of an object. */}}
{{- define "warren.labels" -}}
{{ include "warren.labelsWith" (list .) }}
{{- end }}

{{/* The same with more labels. The argument is a list of the root context and maps of labels, of which the last wins. */}}
{{- define "warren.labelsWith" -}}
{{- $root := first . }}
{{- $labels := include "warren.selector" $root | fromYaml }}
{{- range prepend (rest .) $root.Values.commonLabels }}
  {{- $labels = mergeOverwrite $labels (. | default dict) }}
{{- end }}
{{- toYaml $labels }}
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
cluster.replace_lost = auto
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
