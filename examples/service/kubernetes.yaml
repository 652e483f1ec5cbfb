# The service of docs/guides/first-steps.md. docs/guides/deployment.md explains what raftlock needs of this file.
apiVersion: v1
kind: Service
metadata:
  name: billing
spec:
  selector: {app: billing}
  ports:
    - {name: api, port: 80, targetPort: api}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: billing
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: billing}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: billing
spec:
  # Two also survive a failure, but only while the database is up.
  replicas: 3
  minReadySeconds: 15
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app: billing}
  template:
    metadata:
      labels: {app: billing}
      annotations: # A mesh's sidecar would end before raftlock has handed over.
        traffic.sidecar.istio.io/excludeInboundPorts: "7101"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7101"
        config.linkerd.io/skip-inbound-ports: "7101"
        config.linkerd.io/skip-outbound-ports: "7101"
    spec:
      automountServiceAccountToken: false
      # 5 s of preStop, and 30 s from SIGTERM.
      terminationGracePeriodSeconds: 35
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: billing}
      containers:
        - name: billing
          image: billing # the one that you have built and pushed
          env:
            # PostgreSQL has the bills, and the pods find each other through it.
            - {name: DATABASE_URL, valueFrom: {secretKeyRef: {name: billing-secret, key: database-url}}}
            # Locks stop if the database is down for longer. A lost quorum also takes this long to heal.
            - {name: RAFTLOCK_ARBITER_GRACE, value: "1m"}
            - {name: API_ADDR, value: ":8080"}
            - {name: ADMIN_ADDR, value: ":8081"}
            - {name: GOMEMLIMIT, value: "320MiB"}
            - {name: RAFTLOCK_MEMORY, value: "256MiB"} # raise the resources and the volume below with it
            # Keeps the voters on different nodes.
            - {name: RAFTLOCK_ZONE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          ports:
            - {name: locks, containerPort: 7101}
            - {name: api, containerPort: 8080}
            - {name: admin, containerPort: 8081}
          # Requests arrive for a moment after the pod is deleted. This needs Kubernetes 1.30.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          # Holds back a rollout until the pod has joined. It keeps passing if the quorum is lost.
          readinessProbe:
            httpGet: {path: /ready, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
          # Only whether the process answers, because a restart does not bring back a quorum or the arbiter.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5 # a traffic spike must not restart the pod
          resources:
            requests: {cpu: 100m, memory: 384Mi}
            limits: {memory: 768Mi} # twice RAFTLOCK_MEMORY, plus the volume "data"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /tmp} # raftlock needs one writable place
      volumes:
        - {name: data, emptyDir: {medium: Memory, sizeLimit: 256Mi}} # as much as RAFTLOCK_MEMORY
