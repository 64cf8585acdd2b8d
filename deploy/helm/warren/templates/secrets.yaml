{{- if not .Values.existingSecret }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (include "warren.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "warren.name" . }}
  labels: {{- include "warren.labelsWith" (list . (dict "rabbitmq.com/topology-operator" "true")) | nindent 4 }}
  annotations:
    # Kept after an uninstall, like the volumes: it holds the credentials of the cluster stored in them.
    helm.sh/resource-policy: keep
    {{- with (.Values.topologyOperator).allowedNamespaces }}
    rabbitmq.com/topology-allowed-namespaces: {{ join "," . | quote }}
    {{- end }}
data:
  username: {{ get $kept "username" | default (b64enc .Values.username) }}
  password: {{ get $kept "password" | default (randAlphaNum 32 | b64enc) }}
  cluster-secret: {{ get $kept "cluster-secret" | default (randAlphaNum 32 | b64enc) }}
  # With this key and its label, the Secret is a connectionSecret for RabbitMQ's Messaging Topology Operator.
  uri: {{ include "warren.managementURL" (list . (printf "%s.%s.svc" (include "warren.name" .) .Release.Namespace)) | b64enc }}
{{- end }}
