{{- /*
The values do not determine how many replicas the queues have: raftReplicas applies only at bootstrap, and uneven zones
limit a queue to three. The budget is therefore raised only by the operator's confirmation.
*/}}
{{- if .Values.fiveReplicasConfirmed }}
{{- if or (ne (int .Values.raftReplicas) 5) (lt (int .Values.replicas) 5) }}
{{- fail "fiveReplicasConfirmed needs raftReplicas=5 and at least five nodes: set those, or set it to false." }}
{{- end }}
{{- $there := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "warren.name" .) }}
{{- if and $there (lt (int $there.spec.replicas) 5) }}
{{- fail (printf "The cluster has %d nodes, so its queues cannot have five replicas yet: add the nodes, run 'warren ctl set_replicas 5', and then set fiveReplicasConfirmed." (int $there.spec.replicas)) }}
{{- end }}
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "warren.name" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  # A queue with three replicas survives the loss of one node, and a queue with five survives the loss of two.
  maxUnavailable: {{ if .Values.fiveReplicasConfirmed }}2{{ else }}1{{ end }}
  selector:
    matchLabels: {{- include "warren.selector" . | nindent 6 }}
