# Three nodes of Warren, made of the chart in deploy/helm/warren by `make chart`.
# The secret is yours to make, once:
#
#   kubectl create secret generic warren --from-literal=username=admin \
#     --from-literal=password=… --from-literal=cluster-secret=… # 16 characters or more
#
# Chart: ecbaf59d92c95e59c4da83ce1895734e4c401aa98ee8f1e4109db7f8f13609b9
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: warren
  labels:
    app.kubernetes.io/instance: warren
    app.kubernetes.io/name: warren
spec:
  # A queue with three replicas survives the loss of one node, and a queue with five survives the loss of two.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: warren
---
apiVersion: v1
kind: Secret
metadata:
  name: warren-configuration-141380bfa6
  labels:
    app.kubernetes.io/instance: warren
    app.kubernetes.io/name: warren
  annotations:
    # Argo CD cannot look up which files the pods use. With this, it deletes old ones only after the rollout.
    argocd.argoproj.io/sync-options: PruneLast=true
stringData:
  10-kubernetes.conf: |
    cluster_name = warren
    cluster_formation.peer_discovery_backend = k8s
    cluster_formation.target_cluster_size_hint = 3
    cluster.replace_lost = auto
---
# For clients.
apiVersion: v1
kind: Service
metadata:
  name: warren
  labels:
    app.kubernetes.io/instance: warren
    app.kubernetes.io/name: warren
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: warren
  ports:
    - name: amqp
      port: 5672
      targetPort: amqp
    - name: http
      port: 15672
      targetPort: http
---
# For Prometheus, peer discovery and the nodes' advertised stream addresses. It includes pods that are not ready yet.
apiVersion: v1
kind: Service
metadata:
  name: warren-nodes
  labels:
    app.kubernetes.io/component: nodes
    app.kubernetes.io/instance: warren
    app.kubernetes.io/name: warren
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: warren
  ports:
    - name: cluster
      port: 25672
      targetPort: cluster
    - name: metrics
      port: 15692
      targetPort: metrics
---
# For backups and restores, which need the cluster port of a pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: warren-ready
  labels:
    app.kubernetes.io/instance: warren
    app.kubernetes.io/name: warren
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: warren
    app.kubernetes.io/instance: warren
  ports:
    - name: cluster
      port: 25672
      targetPort: cluster
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: warren
  labels:
    app.kubernetes.io/instance: warren
    app.kubernetes.io/name: warren
  annotations:
    checksum/pods: "be5800562acf67f9c8ea986eb829702922e6de10dea8adf1c3d0a19593eea673"
spec:
  replicas: 3
  serviceName: warren-nodes
  # Pods must start in parallel, because none is ready until a majority is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: warren
      app.kubernetes.io/instance: warren
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: warren
        app.kubernetes.io/name: warren
      annotations:
        # A configuration change restarts the pods. A change of the number of pods does not.
        checksum/configuration: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 999
        runAsNonRoot: true
        runAsUser: 999
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 300
      # The scheduler ignores all ScheduleAnyway constraints on a host that lacks the label of any of them.
      # This preference spreads the pods over hosts that have no zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: warren
                    app.kubernetes.io/instance: warren
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: warren
              app.kubernetes.io/instance: warren
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: warren
              app.kubernetes.io/instance: warren
      containers:
        - name: warren
          image: "warren:0.1.0"
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args: [server]
          env:
            - name: WARREN_CONFIG
              value: /etc/warren
            # Once an uninstallation has deleted this Service, a stopping pod does not wait for the others.
            - name: WARREN_HEADLESS_SERVICE
              value: warren-nodes
            # Kubernetes 1.35 and later copy this label from the pod's host. Without it, the variable is empty.
            - name: WARREN_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: RABBITMQ_DEFAULT_PASS
              valueFrom:
                secretKeyRef:
                  name: warren
                  key: password
            - name: RABBITMQ_DEFAULT_USER
              valueFrom:
                secretKeyRef:
                  name: warren
                  key: username
            - name: WARREN_SECRET
              valueFrom:
                secretKeyRef:
                  name: warren
                  key: cluster-secret
          ports:
            - name: amqp
              containerPort: 5672
            - name: http
              containerPort: 15672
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
                command: [/usr/bin/warren, ctl, await_online_quorum_plus_one, --timeout, "240"]
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 2Gi
          volumeMounts:
            - name: data
              mountPath: /var/lib/warren
            - name: configuration
              mountPath: /etc/warren
              readOnly: true
      volumes:
        - name: configuration
          secret:
            secretName: warren-configuration-141380bfa6
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
