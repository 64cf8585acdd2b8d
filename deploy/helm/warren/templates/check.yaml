{{- /* Before an upgrade changes anything, the new image reads the new files and variables as a node would. */}}
{{- if ne (toString .Values.checkConfiguration) "false" }}
{{- $name := include "warren.name" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-check
  labels: {{- include "warren.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
stringData: {{- include "warren.files" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check
  labels: {{- include "warren.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # A pod whose image or Secret is missing would wait forever.
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 3600
  template:
    metadata: {{- include "warren.jobPodMetadata" (list . "check") | nindent 6 }}
    spec:
      {{- include "warren.pod" . | nindent 6 }}
      restartPolicy: Never
      # Peer discovery needs the names of a node's pod. The Service does not select this pod, so DNS ignores them.
      hostname: {{ $name }}-0
      subdomain: {{ $name }}-nodes
      {{- if .Values.extraVolumes }}
      # A volume may be attachable to only one host.
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "warren.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: warren
          {{- include "warren.container" . | nindent 10 }}
          args: [server, --check]
          {{- include "warren.environment" (list . (not .Values.existingSecret)) | nindent 10 }}
          {{- /* The nodes' limits satisfy a namespace that requires limits. */}}
          {{- $resources := dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" ((.Values.resources).limits | default dict) }}
          resources: {{- ternary (toYaml $resources) (include "warren.jobResources" .) (empty (.Values.jobs).resources) | nindent 12 }}
          volumeMounts: {{- include "warren.mounts" . | nindent 12 }}
      volumes:
        - name: data
          emptyDir: {}
        {{- include "warren.volumes" (list . (printf "%s-check" $name)) | nindent 8 }}
{{- end }}
