{{- with .Values.backup }}
{{- if .schedule }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ printf "%s-backup" (include "warren.name" $) | include "warren.shorten" }}
  labels: {{- include "warren.labels" $ | nindent 4 }}
spec:
  schedule: {{ .schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata: {{- include "warren.jobPodMetadata" (list $ "backup") | nindent 10 }}
        spec:
          {{- include "warren.pod" $ | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "warren.container" $ | nindent 14 }}
              args: [ctl, --node, "{{ include "warren.name" $ }}:15672", backup, --keep, "{{ .keep | default 7 }}", --rate, "{{ ternary .rate 20 (hasKey . "rate") }}", /backups]
              env:
                {{- range $variable, $key := dict "WARREN_USER" "username" "WARREN_PASSWORD" "password" }}
                - name: {{ $variable }}
                  valueFrom:
                    secretKeyRef:
                      name: {{ $.Values.backup.existingSecret | default (include "warren.secret" $) }}
                      key: {{ $key }}
                {{- end }}
              resources: {{- include "warren.jobResources" $ | nindent 16 }}
              volumeMounts:
                - name: backups
                  mountPath: /backups
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ .existingClaim | default (printf "%s-backups" (include "warren.name" $)) }}
{{- if not .existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "warren.name" $ }}-backups
  labels: {{- include "warren.labelsWith" (list $ (dict "app.kubernetes.io/name" (printf "%s-backup" $.Chart.Name))) | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with $.Values.storage.class }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .size | default "50Gi" }}
{{- end }}
{{- end }}
{{- end }}
