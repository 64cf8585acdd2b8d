{{- /*
The rules and the dashboard are copies of those in deploy/prometheus and deploy/grafana; "make chart" updates them.
Each selector in them is narrowed to this release, by the labels that the Prometheus Operator gives to its targets.
*/}}
{{- $name := include "warren.name" . }}
{{- $scope := printf `{namespace="%s",service="%s-nodes",job=` .Release.Namespace $name }}
{{- $monitor := .Values.serviceMonitor }}
{{- $rule := .Values.prometheusRule | default dict }}
{{- $dashboard := .Values.grafanaDashboard | default dict }}
{{- if $monitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labelsWith" (list . $monitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "warren.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    {{- range $job := list "warren" "warren-queues" }}
    - port: metrics
      {{- if eq $job "warren" }}
      interval: 15s
      path: /metrics
      {{- else }}
      interval: 1m
      path: /metrics/detailed
      params:
        family: [queue_backlog_metrics, queue_coarse_metrics, queue_consumer_count]
      {{- end }}
      {{- with $monitor.basicAuthSecret }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        # A pod keeps its name when it is replaced, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- end }}
{{- end }}
{{- if ternary $rule.enabled $monitor.enabled (kindIs "bool" $rule.enabled) }}
{{- $group := first (.Files.Get "files/warren.rules.yml" | replace "{job=" $scope | fromYaml).groups }}
{{- $disabled := $rule.disabled | default list }}
{{- $unknown := $disabled }}
{{- $alerts := list }}
{{- $backupHours := include "warren.backupMaxAge" . }}
{{- range $group.rules }}
  {{- $unknown = without $unknown .alert }}
  {{- $_ := mergeOverwrite .labels ($rule.alertLabels | default dict) }}
  {{- if $rule.runbookURL }}
    {{- $_ := set .annotations "runbook_url" (printf "%s#%s" $rule.runbookURL (lower .alert)) }}
  {{- end }}
  {{- if has .alert $disabled }}
  {{- else if ne .alert "WarrenBackupTooOld" }}
    {{- $alerts = append $alerts . }}
  {{- else if $backupHours }}
    {{- $_ := set . "expr" (.expr | replace "[26h]" (printf "[%sh]" $backupHours) | replace "26 * 3600" (printf "%s * 3600" $backupHours)) }}
    {{- /* The chart knows that backups are expected, so it also reports that the first one is overdue. */}}
    {{- $never := printf `max by (cluster, namespace, service) (warren_backup_last_success_timestamp_seconds%s"warren"}) == 0` $scope }}
    {{- $first := dict "expr" $never "for" (printf "%sh" $backupHours) "labels" (dict "backup" "none") "annotations" (dict "summary" "No backup has succeeded") }}
    {{- $alerts = concat $alerts (list . (mergeOverwrite (deepCopy .) $first)) }}
  {{- end }}
{{- end }}
{{- if $unknown }}
{{- fail (printf "prometheusRule.disabled: there is no alert %s: use a full name, such as WarrenNodeDown." (first $unknown)) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- include "warren.labelsWith" (list . $monitor.labels $rule.labels) | nindent 4 }}
spec:
  groups:
    - name: {{ $group.name }}
      rules: {{- toYaml $alerts | nindent 8 }}
{{- end }}
{{- if ternary $dashboard.enabled $monitor.enabled (kindIs "bool" $dashboard.enabled) }}
{{- $board := .Files.Get "files/warren.json" | replace "{job=" (replace `"` `\"` $scope) | mustFromJson }}
{{- $_ := set $board "title" (printf "Warren: %s/%s" .Release.Namespace .Release.Name) }}
{{- $_ := set $board "uid" (printf "warren-%s" (sha256sum $board.title | trunc 16)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{- include "warren.labelsWith" (list . (dict "grafana_dashboard" "1") $dashboard.labels) | nindent 4 }}
data:
  # Grafana's sidecar writes all dashboards into one directory, so each release needs a file name of its own.
  {{ $board.uid }}.json: {{ toJson $board | quote }}
{{- end }}
