{{- if .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "warren.name" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "warren.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range list 5671 5672 15672 15692 }}
        - port: {{ . }}
        {{- end }}
        {{- if .Values.streams }}
        - port: 5551
        - port: 5552
        {{- end }}
        {{- if .Values.ingress.host }}
        - port: 15680
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{- include "warren.labels" . | nindent 14 }}
      ports:
        - port: 25672
        - port: 25672
          protocol: UDP
{{- end }}
{{- with .Values.ingress }}
{{- if .host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "warren.name" $ }}
  labels: {{- include "warren.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- if .tlsSecret }}
  tls:
    - hosts: [{{ .host | quote }}]
      secretName: {{ .tlsSecret }}
  {{- end }}
  rules:
    - host: {{ .host | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "warren.name" $ }}
                port:
                  name: public # the web UI and the HTTP API, without metrics
{{- end }}
{{- end }}
