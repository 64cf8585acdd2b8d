{{- $name := include "warren.name" . }}
{{- $current := include "warren.filesSecret" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $current }}
  labels: {{- include "warren.labels" . | nindent 4 }}
  annotations:
    # Argo CD cannot look up which files the pods use. With this, it deletes old ones only after the rollout.
    argocd.argoproj.io/sync-options: PruneLast=true
stringData: {{- include "warren.files" . | nindent 2 }}
{{- /* The files of earlier revisions stay in the release for as long as a pod may need them. */}}
{{- $volumes := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" "volumes" list }}
{{- range until (int .Values.replicas) }}
  {{- $volumes = concat $volumes (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "spec" "volumes" list) }}
{{- end }}
{{- $used := list }}
{{- range $volumes }}
  {{- $secret := dig "secret" "secretName" "" . }}
  {{- if and (eq .name "configuration") (hasPrefix (printf "%s-configuration" $name) $secret) }}
    {{- $used = append $used $secret }}
  {{- end }}
{{- end }}
{{- range without (uniq $used) $current }}
{{- with lookup "v1" "Secret" $.Release.Namespace . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .metadata.name }}
  labels: {{- include "warren.labels" $ | nindent 4 }}
stringData:
  {{- range $file, $content := .data }}
  {{ $file }}: {{ b64dec $content | toJson }}
  {{- end }}
{{- end }}
{{- end }}
