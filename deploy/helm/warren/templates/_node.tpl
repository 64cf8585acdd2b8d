{{/* What a node reads when it starts. The check before an upgrade reads the same. */}}

{{/* The variables. The argument is a list of the root context, and whether the credentials may not exist yet. */}}
{{- define "warren.environment" -}}
{{- $root := first . }}
{{- $mayLackSecret := last . }}
{{- $extraVariables := list }}
{{- range $root.Values.extraEnv }}
  {{- $extraVariables = append $extraVariables .name }}
{{- end -}}
env:
  - name: WARREN_CONFIG
    value: /etc/warren
  # Once an uninstallation has deleted this Service, a stopping pod does not wait for the others.
  - name: WARREN_HEADLESS_SERVICE
    value: {{ include "warren.name" $root }}-nodes
  {{- if not (has "WARREN_ZONE" $extraVariables) }}
  # Kubernetes 1.35 and later copy this label from the pod's host. Without it, the variable is empty.
  - name: WARREN_ZONE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['topology.kubernetes.io/zone']
  {{- end }}
  {{- if $root.Values.holdFeatureLevel }}
  - name: WARREN_HOLD_FEATURE_LEVEL
    value: "true"
  {{- end }}
  {{- with $root.Values.raftReplicas }}
  - name: WARREN_REPLICAS
    value: {{ quote . }}
  {{- end }}
  {{- if $root.Values.definitions }}
  - name: WARREN_KEEP_DEFAULT_USER
    value: "true"
  {{- end }}
  {{- with ($root.Values.standby).existingSecret }}
  - name: WARREN_STANDBY_FOLLOW
    valueFrom:
      secretKeyRef:
        name: {{ quote . }}
        key: url
  {{- end }}
  {{- if ($root.Values.standby).allowHTTP }}
  - name: WARREN_STANDBY_ALLOW_HTTP
    value: "true"
  {{- end }}
  {{- range $variable, $key := dict "RABBITMQ_DEFAULT_USER" "username" "RABBITMQ_DEFAULT_PASS" "password" "WARREN_SECRET" "cluster-secret" }}
  - name: {{ $variable }}
    valueFrom:
      secretKeyRef:
        name: {{ include "warren.secret" $root }}
        key: {{ $key }}
        {{- if $mayLackSecret }}
        optional: true
        {{- end }}
  {{- end }}
  {{- with $root.Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with $root.Values.extraEnvFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "warren.mounts" -}}
- name: data
  mountPath: /var/lib/warren
- name: configuration
  mountPath: /etc/warren
  readOnly: true
{{- if .Values.tlsSecret }}
- name: tls
  mountPath: /etc/warren-tls
  readOnly: true
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{- toYaml . | nindent 0 }}
{{- end }}
{{- end }}

{{/* The volumes, except that of the data. The argument is a list of the root context and the Secret with the files. */}}
{{- define "warren.volumes" -}}
- name: configuration
  secret:
    secretName: {{ last . }}
{{- with (first .).Values.tlsSecret }}
- name: tls
  secret:
    secretName: {{ . }}
{{- end }}
{{- with (first .).Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The files in /etc/warren, as the stringData of a Secret. */}}
{{- define "warren.files" -}}
10-kubernetes.conf: |
  {{- include "warren.configuration" . | nindent 2 }}
{{- with .Values.configuration }}
20-values.conf: {{ toJson . }}
{{- end }}
{{- with .Values.definitions }}
definitions.json: {{ toJson . }}
{{- end }}
{{- end }}

{{/*
The Secret with those files. It is named after their content, because the kubelet would pass a change on to the pods of
older revisions. The number of nodes is left out, so that scaling restarts no pod.
*/}}
{{- define "warren.filesSecret" -}}
{{- $content := regexReplaceAll `(?m)^  cluster_formation\.target_cluster_size_hint = .*` (include "warren.files" .) "" -}}
{{ include "warren.name" . }}-configuration-{{ sha256sum $content | trunc 10 }}
{{- end }}
