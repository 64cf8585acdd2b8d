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
    {{- include "warren.configuration" . | nindent 4 }}
  {{- with .Values.configuration }}
  20-values.conf: {{ toJson . }}
  {{- end }}
  {{- with .Values.definitions }}
  definitions.json: {{ toJson . }}
  {{- end }}
