{{- with .Values.backup }}
{{- if .schedule }}
{{- $name := include "warren.name" $ }}
{{- $claim := .existingClaim | default (printf "%s-backups" $name) }}
{{- $url := include "warren.managementURL" (list $ $name) }}
{{- $trustsCertificate := and $.Values.tlsSecret (hasPrefix "https:" $url) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ printf "%s-backup" $name | include "warren.shorten" }}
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
              command:
                - /bin/sh
                - -c
                - |
                  {{- $.Files.Get "files/backup.sh" | trim | nindent 18 }}
                - backup.sh
              args: [ctl, --node, {{ trimPrefix "http://" $url | quote }}, backup, --keep, "{{ .keep | default 7 }}", --rate, "{{ ternary .rate 20 (hasKey . "rate") }}", /backups]
              env:
                - name: CLUSTER_NODE
                  value: warren@{{ $name }}-ready
                - name: WARREN_SECRET
                  valueFrom:
                    secretKeyRef:
                      name: {{ include "warren.secret" $ }}
                      key: cluster-secret
                {{- if .existingSecret }}
                - name: OWN_USER
                  value: "true"
                {{- end }}
                {{- if $trustsCertificate }}
                - name: SSL_CERT_FILE
                  value: /etc/warren-tls/tls.crt
                {{- end }}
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
                {{- if $trustsCertificate }}
                - name: tls
                  mountPath: /etc/warren-tls
                  readOnly: true
                {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $claim }}
            {{- if $trustsCertificate }}
            - name: tls
              secret:
                secretName: {{ $.Values.tlsSecret }}
                items: [{key: tls.crt, path: tls.crt}]
            {{- end }}
{{- if not .existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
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
{{- if ne (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim | dig "status" "phase" "") "Bound" }}
{{- $pod := include "warren.bindingPod" $ }}
---
# Most volumes bind only when a pod uses them, and "helm --wait" waits for that. A Job's pod cannot be changed, so
# the name depends on it.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ printf "%s-bind-%s" $name (sha256sum $pod | trunc 8) | include "warren.shorten" }}
  labels: {{- include "warren.labels" $ | nindent 4 }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
