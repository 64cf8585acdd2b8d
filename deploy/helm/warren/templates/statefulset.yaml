{{- $there := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "warren.name" .) }}
{{- if and $there (gt (int $there.spec.replicas) (int .Values.replicas)) (not .Values.shrunk) }}
{{- fail (printf "The cluster has %d nodes and cannot shrink to %d automatically: run 'warren ctl shrink' for each of the last %d, and then add --set shrunk=true." (int $there.spec.replicas) (int .Values.replicas) (sub (int $there.spec.replicas) (int .Values.replicas))) }}
{{- end }}
{{- range .Values.extraVolumes }}
{{- if has .name (list "data" "configuration" "tls") }}
{{- fail (printf "extraVolumes: the chart already has a volume named %s: choose another name." .name) }}
{{- end }}
{{- end }}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- if or (hasKey ($.Values.podLabels | default dict) .) (hasKey ($.Values.commonLabels | default dict) .) }}
{{- fail (printf "The chart selects its pods by the label %s: remove it from podLabels and commonLabels." .) }}
{{- end }}
{{- end }}
{{- if hasKey (.Values.podAnnotations | default dict) "checksum/configuration" }}
{{- fail "podAnnotations: the chart already sets checksum/configuration: choose another name." }}
{{- end }}
{{- $extraVariables := list }}
{{- range .Values.extraEnv }}
{{- $extraVariables = append $extraVariables .name }}
{{- end }}
{{- if and .Values.raftReplicas (has "WARREN_REPLICAS" $extraVariables) }}
{{- fail "extraEnv: raftReplicas already sets WARREN_REPLICAS: remove the variable." }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "warren.name" . }}
  labels: {{- include "warren.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "warren.name" . }}-nodes
  # Pods must start in parallel, because none is ready until a majority is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "warren.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "warren.labelsWith" (list . .Values.podLabels) | nindent 8 }}
      annotations:
        # A configuration change restarts the pods. A change of the number of pods does not.
        checksum/configuration: {{ print .Values.configuration .Values.definitions | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "warren.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      # The scheduler ignores all ScheduleAnyway constraints on a host that lacks the label of any of them.
      # This preference spreads the pods over hosts that have no zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "warren.selector" . | nindent 20 }}
      topologySpreadConstraints:
        {{- range $key, $rule := dict "kubernetes.io/hostname" .Values.spread "topology.kubernetes.io/zone" (.Values.zoneSpread | default .Values.spread) }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $rule }}
          labelSelector:
            matchLabels: {{- include "warren.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: warren
          {{- include "warren.container" . | nindent 10 }}
          args: [server]
          {{- include "warren.environment" (list . false) | nindent 10 }}
          ports:
            {{- range include "warren.ports" . | fromYamlArray }}
            - name: {{ .name }}
              containerPort: {{ .port }}
            {{- end }}
            - name: metrics
              containerPort: 15692
            - name: cluster
              containerPort: 25672
            - name: cluster-udp
              containerPort: 25672
              protocol: UDP
          # A node has ten minutes to open its files. After that, it is restarted if it does not respond for a minute.
          # A node that is waiting for its peers or loading its queues is alive, but not ready.
          startupProbe:
            httpGet:
              path: /healthz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 300
          livenessProbe:
            httpGet:
              path: /healthz
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
          # The pods of a standby count as ready, so that rolling updates proceed and the other cluster can reach them.
          readinessProbe:
            httpGet:
              path: /readyz?standby=ok
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [/usr/bin/warren, ctl, await_online_quorum_plus_one, --timeout, "{{ sub .Values.terminationGracePeriodSeconds 60 }}"]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts: {{- include "warren.mounts" . | nindent 12 }}
      volumes: {{- include "warren.volumes" (list . (include "warren.filesSecret" .)) | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
