# Instances without persistent volumes, which choose their voters. contrib/README.md explains this file.
#
#   raftlock secret | kubectl create secret generic raftlock-secret --from-file=secret=/dev/stdin
#   kubectl apply -f kubernetes-join.yaml
#   kubectl rollout status deploy/raftlock
#   kubectl exec deploy/raftlock -- /raftlock status --cluster
#
# A Lease is the arbiter, so the cluster bootstraps and recovers by itself. prometheus-join.yml scrapes the metrics.
apiVersion: v1
kind: Service
metadata:
  name: raftlock-peers
spec:
  clusterIP: None
  # The pods must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: raftlock}
  ports:
    - {name: locks, port: 7101}
    - {name: https, port: 7201}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftlock
---
# The arbiter is one Lease, which the first pod creates.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftlock-arbiter
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [raftlock]
    verbs: [get, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftlock-arbiter
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: raftlock-arbiter}
subjects:
  - {kind: ServiceAccount, name: raftlock}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftlock
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: raftlock}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: raftlock
spec:
  # Two also survive a failure, but only while the API server is up.
  replicas: 3
  minReadySeconds: 15
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app: raftlock}
  template:
    metadata:
      labels: {app: raftlock}
      annotations: # A mesh's sidecar would end before raftlock has handed over.
        traffic.sidecar.istio.io/excludeInboundPorts: "7101"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7101"
        config.linkerd.io/skip-inbound-ports: "7101"
        config.linkerd.io/skip-outbound-ports: "7101"
    spec:
      # Kubernetes would set variables named RAFTLOCK_… for the service.
      enableServiceLinks: false
      serviceAccountName: raftlock
      automountServiceAccountToken: true
      # Like any process with raftlock, it needs up to 30 s from SIGTERM.
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: raftlock}
      containers:
        - name: raftlock
          image: raftlock # the one that you have built and pushed
          args: [serve]
          env:
            - {name: RAFTLOCK_JOIN, value: "raftlock-peers:7101"}
            - {name: RAFTLOCK_SECRET_FILE, value: "/secret/secret"}
            - {name: RAFTLOCK_DATA_DIR, value: "/data/raftlock"}
            - {name: RAFTLOCK_EPHEMERAL, value: "true"} # the emptyDir goes with its pod
            - {name: RAFTLOCK_ARBITER, value: "kubernetes:raftlock"}
            # Locks stop if the API server is down for longer. A lost quorum also takes this long to heal.
            - {name: RAFTLOCK_ARBITER_GRACE, value: "1m"}
            - {name: RAFTLOCK_LISTEN_HTTP, value: ":7201"}
            - {name: RAFTLOCK_LISTEN_HEALTH, value: ":7202"}
            - {name: RAFTLOCK_MEMORY, value: "256MiB"} # raise the resources and the volume below with it
            # Keeps the voters on different nodes.
            - {name: RAFTLOCK_ZONE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            # For commands that you run with kubectl exec.
            - {name: RAFTLOCK_ENDPOINTS, value: "raftlock-peers:7101"}
          ports:
            - {name: locks, containerPort: 7101}
            - {name: https, containerPort: 7201}
            - {name: health, containerPort: 7202}
          readinessProbe:
            httpGet: {path: /, port: health}
            periodSeconds: 2
            timeoutSeconds: 2
          # Only whether the process answers, because a restart does not bring back a quorum or the arbiter.
          startupProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: health}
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
        - {name: secret, secret: {secretName: raftlock-secret}}
