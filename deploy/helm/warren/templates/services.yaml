# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.name" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "warren.selector" . | nindent 4 }}
  ports:
    {{- range include "warren.ports" . | fromYamlArray }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .name }}
    {{- end }}
---
# For Prometheus, peer discovery and the nodes' advertised stream addresses. It includes pods that are not ready yet.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.name" . }}-nodes
  labels: {{- include "warren.labelsWith" (list . (dict "app.kubernetes.io/component" "nodes")) | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "warren.selector" . | nindent 4 }}
  ports:
    - name: cluster
      port: 25672
      targetPort: cluster
    - name: metrics
      port: 15692
      targetPort: metrics
    {{- range include "warren.ports" . | fromYamlArray }}
    {{- if hasPrefix "stream" .name }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .name }}
    {{- end }}
    {{- end }}
---
# For backups and restores, which need the cluster port of a pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.name" . }}-ready
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "warren.selector" . | nindent 4 }}
  ports:
    - name: cluster
      port: 25672
      targetPort: cluster
