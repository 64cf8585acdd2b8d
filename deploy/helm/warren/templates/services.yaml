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
  selector: {{- include "warren.labels" . | nindent 4 }}
  ports:
    - name: amqp
      port: 5672
      targetPort: amqp
    {{- if .Values.tlsSecret }}
    - name: amqps
      port: 5671
      targetPort: amqps
    {{- end }}
    {{- if .Values.streams }}
    - name: stream
      port: 5552
      targetPort: stream
    {{- if .Values.tlsSecret }}
    - name: streams
      port: 5551
      targetPort: streams
    {{- end }}
    {{- end }}
    - name: http
      port: 15672
      targetPort: http
    {{- if .Values.ingress.host }}
    - name: public
      port: 15680
      targetPort: public
    {{- end }}
---
# For Prometheus and for peer discovery. It includes pods that are not ready yet.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.name" . }}-nodes
  labels:
    {{- include "warren.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "warren.labels" . | nindent 4 }}
  ports:
    - name: cluster
      port: 25672
      targetPort: cluster
    - name: metrics
      port: 15692
      targetPort: metrics
