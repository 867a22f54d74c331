apiVersion: apps/v1
kind: StatefulSet
metadata: { name: rutter-server }
spec:
  serviceName: rutter-server
  replicas: 3
  # No server is ready before a second one runs.
  podManagementPolicy: Parallel
  # In this time a new server gets its vote, before a rollout stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels: { app.kubernetes.io/component: server }
  template:
    metadata:
      labels: { app.kubernetes.io/component: server }
    spec:
      serviceAccountName: rutter
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/component: server }
      containers:
        - name: rutter
          image: rutter
          command: [/bin/rutter]
          args:
            - agent
            - -config-dir=/etc/rutter
            - -node=$(POD_NAME)
            - -advertise=$(POD_IP)
            - -retry-join=rutter-server.$(POD_NAMESPACE).svc
            - -retry-interval=2s
            # After `operator secure`, the certificates are then valid for the Service.
            - >-
              -hcl=auto_encrypt { dns_san = ["rutter", "rutter.$(POD_NAMESPACE)",
              "rutter.$(POD_NAMESPACE).svc", "rutter.$(POD_NAMESPACE).svc.cluster.local"] }
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            # Pods that are added later then never create a second cluster.
            - { name: RUTTER_HEADLESS_SERVICE, value: rutter-server.$(POD_NAMESPACE).svc }
          ports:
            - { name: server, containerPort: 8300 }
            - { name: gossip, containerPort: 8301 }
            - { name: gossip-udp, containerPort: 8301, protocol: UDP }
            - { name: http, containerPort: 8500 }
            - { name: dns, containerPort: 8600, protocol: UDP }
            - { name: dns-tcp, containerPort: 8600 }
          # No probe needs a leader, because DNS must go on without one.
          startupProbe:
            httpGet: { path: /v1/status/leader, port: http }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /v1/status/leader, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /v1/rutter/ready/dns, port: http }
            periodSeconds: 5
            timeoutSeconds: 4
          resources:
            requests: { cpu: 100m, memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/rutter }
            - { name: config, mountPath: /etc/rutter, readOnly: true }
      volumes:
        - name: config
          projected:
            sources:
              - configMap: { name: rutter }
              # Further files, such as one with the gossip key.
              - secret: { name: rutter, optional: true }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: rutter-server }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/component: server }
