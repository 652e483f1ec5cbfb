# A third voter for a service with two replicas, which then survives a failure even while the API server is down.
# In kubernetes.yaml, set replicas to 2, and give RAFTLOCK_JOIN and RAFTLOCK_ENDPOINTS the value that RAFTLOCK_JOIN has here.
apiVersion: v1
kind: Service
metadata:
  name: billing-voter
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: billing-voter}
  ports:
    - {name: locks, port: 7101}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: billing-voter
spec:
  replicas: 1
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app: billing-voter}
  template:
    metadata:
      labels: {app: billing-voter}
      annotations: # A mesh's sidecar would end before raftlock has handed over.
        traffic.sidecar.istio.io/excludeInboundPorts: "7101"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7101"
        config.linkerd.io/skip-inbound-ports: "7101"
        config.linkerd.io/skip-outbound-ports: "7101"
    spec:
      serviceAccountName: billing
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 40
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity: # One node must not take two voters with it.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: billing}
      containers:
        - name: raftlock
          image: billing # it has the command, too
          command: [/raftlock, serve]
          env:
            - {name: RAFTLOCK_JOIN, value: "billing-peers:7101,billing-voter:7101"}
            - {name: RAFTLOCK_SECRET_FILE, value: "/secret/secret"}
            - {name: RAFTLOCK_DATA_DIR, value: "/data/raftlock"}
            - {name: RAFTLOCK_EPHEMERAL, value: "true"}
            - {name: RAFTLOCK_ARBITER, value: "kubernetes:billing"}
            - {name: RAFTLOCK_ARBITER_GRACE, value: "1m"}
            - {name: RAFTLOCK_LISTEN_HEALTH, value: ":7202"}
            - {name: RAFTLOCK_MEMORY, value: "256MiB"}
            - {name: RAFTLOCK_ZONE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          ports:
            - {name: locks, containerPort: 7101}
            - {name: health, containerPort: 7202}
          readinessProbe:
            httpGet: {path: /, port: health}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: 100m, memory: 384Mi}
            limits: {memory: 768Mi} # twice RAFTLOCK_MEMORY, plus the volume "data"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - {name: data, emptyDir: {medium: Memory, sizeLimit: 256Mi}} # as much as RAFTLOCK_MEMORY
        - {name: secret, secret: {secretName: billing-secret}}
