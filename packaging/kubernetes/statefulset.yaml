apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: palisade
spec:
  serviceName: palisade-nodes
  # One for each of PALISADE_PEERS. Scaling does not change the members.
  replicas: 3
  # No node becomes ready alone, so all must start together. A new cluster also waits for `palisade format`.
  podManagementPolicy: Parallel
  # Under that policy a rolling update would take a second pod while one is down. Run `roll` after a change.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      app.kubernetes.io/name: palisade
  template:
    metadata:
      labels:
        app.kubernetes.io/name: palisade
    spec:
      automountServiceAccountToken: false
      # The variables of service links could collide with Palisade's own.
      enableServiceLinks: false
      # A node takes at most 10 s to stop.
      terminationGracePeriodSeconds: 20
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise every start opens the node's files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Two nodes on one machine would fail together. Remove this to try Palisade on fewer than three machines.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: palisade
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: palisade
      containers:
        - name: palisade
          image: palisade
          envFrom:
            - configMapRef: { name: palisade }
          ports:
            - { name: palisade, containerPort: 7400 }
            - { name: admin, containerPort: 7500 }
            - { name: http, containerPort: 7700 }
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Not /readyz, which fails at all pods when nothing can be locked: holders must still reach them to renew.
          # The query lets a working pod become unready, so that the disruption budget blocks an unsafe eviction.
          readinessProbe:
            httpGet: { path: "/readyz/traffic?guard=evictions", port: admin }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # No limits: a throttled leader misses heartbeats, and all nodes would reach a memory limit together.
          resources:
            requests: { cpu: 500m, memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: data, mountPath: /var/lib/palisade }
            - { name: fence-key, mountPath: /etc/palisade, readOnly: true }
            - { name: tls, mountPath: /etc/palisade-tls, readOnly: true }
      volumes:
        - name: fence-key
          secret:
            secretName: palisade-fence
            defaultMode: 0440
            # A node does not start if its settings name a key that is missing.
            optional: true
        - name: tls
          secret:
            secretName: palisade-tls
            defaultMode: 0440
            optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          # The log may grow to 8 GiB, and snapshots lie beside it.
          requests: { storage: 16Gi }
